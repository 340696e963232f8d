package docker

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
)

const (
	// maxOpenFiles caps the soft limit, because some programs allocate memory for each possible descriptor.
	maxOpenFiles = 1 << 20
	// openFilesTimeout bounds the probe, and openFilesRetry is the pause after a failed one.
	openFilesTimeout = time.Minute
	openFilesRetry   = time.Minute

	openFilesProbe = "open files"
)

// openFiles is the result of probing the engine's hard limit of open files.
type openFiles struct {
	hard int64 // 0 if the probe failed
	at   time.Time
}

func (o *openFiles) current() bool {
	if o == nil {
		return false
	}
	return o.hard > 0 || time.Since(o.at) < openFilesRetry
}

func (o *openFiles) ulimits() []*container.Ulimit {
	if o == nil || o.hard <= 0 {
		return nil
	}
	return []*container.Ulimit{{Name: "nofile", Soft: min(o.hard, maxOpenFiles), Hard: o.hard}}
}

// Ulimits returns the limits for a new container, which raise its soft limit of open files to the
// engine's hard limit. An engine may be unable to exceed that limit and does not report it, so the first
// call runs a container to read it. If that fails, the result is nil and the engine's defaults apply.
func (r *Runtime) Ulimits(ctx context.Context) []*container.Ulimit {
	select {
	case r.openFilesTurn <- struct{}{}:
		defer func() { <-r.openFilesTurn }()
	case <-ctx.Done():
		return nil
	}
	known := r.openFiles.Load()
	if known.current() || r.initPath() == "" {
		return known.ulimits()
	}
	hard, err := r.openFilesLimit(ctx)
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		r.cfg.Log.Warn("containers get the engine's default limit of open files; set default-ulimits in its daemon.json if that is too low", "error", err)
	}
	known = &openFiles{hard: hard, at: time.Now()}
	r.openFiles.Store(known)
	return known.ulimits()
}

// StartFailed takes the error of a container's start. If the engine has refused the Ulimits, it was
// restarted with lower ones, and the next call reads them again.
func (r *Runtime) StartFailed(err error) {
	if strings.Contains(err.Error(), "rlimit") {
		r.probes.Delete(r.engineKey(openFilesProbe))
		r.openFiles.Store(nil)
	}
}

// openFilesLimit probes the engine, unless an earlier agent process has.
func (r *Runtime) openFilesLimit(ctx context.Context) (hard int64, err error) {
	key := r.engineKey(openFilesProbe)
	if r.probes.Load(key, &hard) {
		return hard, nil
	}
	hard, err = r.probeOpenFiles(ctx)
	if err == nil {
		r.probes.Store(key, hard)
	}
	return hard, err
}

func (r *Runtime) probeOpenFiles(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, openFilesTimeout)
	defer cancel()
	const what = "read the limit of open files"
	host := &container.HostConfig{NetworkMode: network.NetworkNone, LogConfig: container.LogConfig{Type: "json-file"}}
	code, said, err := r.runHelper(ctx, what, []string{stepinit.OpenFilesVerb}, &container.Config{AttachStderr: true, NetworkDisabled: true}, host)
	if err != nil {
		return 0, err
	}
	hard, err := strconv.ParseInt(strings.TrimSpace(said), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("cannot %s: exit code %d, output %q", what, code, said)
	}
	return hard, nil
}
