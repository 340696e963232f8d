package engines

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// probeTimeout bounds a probe, and the life of an engine whose probe was killed.
	probeTimeout = 4 * time.Minute
	probeMemory  = 64 << 20
	// probeScript copies its container's memory limit, with cgroup v2 or v1, to the workspace.
	probeScript = `cd /sys/fs/cgroup; read limit <memory.max || read limit <memory/memory.limit_in_bytes; echo $limit >/work/limit`
)

// Probe starts an empty engine with limits, runs a container in it, and removes both. It uses no
// registry. cfg.Dir must belong to this call alone, and is deleted.
func Probe(ctx context.Context, cfg Config) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	work := filepath.Join(cfg.Dir, "work")
	err := errors.Join(RemoveProbe(ctx, cfg), os.MkdirAll(work, 0o700))
	if err != nil {
		return err
	}
	m := probeManager(cfg)
	defer func() {
		err := m.removeProbe(context.WithoutCancel(ctx))
		if err != nil {
			cfg.Log.Warn("cannot remove the test engine", "error", err)
		}
	}()
	key := Key{Tenant: "probe", Run: "probe"}
	attempt := Attempt{
		ID: "probe", Resources: ci.Resources{MilliCPU: 1000, Memory: 2 * probeMemory, Pids: 128},
		Mounts: []Mount{{Source: work, Target: work, NoDevices: true}},
	}
	_, err = m.Attach(ctx, key, attempt, func(string) {})
	if err != nil {
		return err
	}
	err = runProbeContainer(ctx, m.Endpoint(key, attempt.ID), work)
	if err != nil {
		return fmt.Errorf("cannot run a container in a private engine: %w", err)
	}
	limit, _ := os.ReadFile(filepath.Join(work, "limit")) // a missing file fails the comparison
	if strings.TrimSpace(string(limit)) != strconv.Itoa(probeMemory) {
		return fmt.Errorf("a container in a private engine has the memory limit %q instead of %d", limit, probeMemory)
	}
	return nil
}

// RemoveProbe removes what a killed Probe with this configuration has left.
func RemoveProbe(ctx context.Context, cfg Config) error { return probeManager(cfg).removeProbe(ctx) }

func probeManager(cfg Config) *Manager {
	cfg.Dir = filepath.Join(cfg.Dir, "engines")
	m := New(cfg)
	m.lifetime = probeTimeout
	return m
}

func (m *Manager) removeProbe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	err := m.Sweep(ctx, func(ci.AttemptID) bool { return false })
	if err != nil {
		return err
	}
	err = m.StopIdle(ctx)
	if err != nil {
		return err
	}
	for len(m.keepers) > 0 && retry.Pause(ctx, 10*time.Millisecond) {
		m.reap()
	}
	return os.RemoveAll(filepath.Dir(m.cfg.Dir))
}

// runProbeContainer runs probeScript in an empty image, with the host's programs.
func runProbeContainer(ctx context.Context, at Endpoint, work string) error {
	emptyTar := make([]byte, 1024)
	var imported struct{ Error string }
	err := call(ctx, at.Socket, http.MethodPost, "/images/create?fromSrc=-&repo=probe", emptyTar, &imported)
	if err != nil {
		return err
	}
	if imported.Error != "" {
		return errors.New(imported.Error)
	}
	binds := []string{work + ":/work"}
	for _, dir := range programDirs {
		binds = append(binds, dir+":"+dir+":ro")
	}
	container := map[string]any{
		"Image": "probe", "Cmd": []string{"/bin/sh", "-c", probeScript},
		"HostConfig": map[string]any{"Binds": binds, "CgroupParent": at.Cgroup, "Memory": probeMemory},
	}
	err = call(ctx, at.Socket, http.MethodPost, "/containers/create?name=probe", container, nil)
	if err != nil {
		return err
	}
	err = call(ctx, at.Socket, http.MethodPost, "/containers/probe/start", nil, nil)
	if err != nil {
		return err
	}
	var exit struct{ StatusCode int }
	err = call(ctx, at.Socket, http.MethodPost, "/containers/probe/wait", nil, &exit)
	if err == nil && exit.StatusCode != 0 {
		return fmt.Errorf("exit code %d", exit.StatusCode)
	}
	return err
}
