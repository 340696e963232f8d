package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/agent/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runtime/process"
	"github.com/slipway-ci/slipway/agent/stepinit"
	"github.com/slipway-ci/slipway/agent/stepinit/embedded"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/dirlock"
)

// dockerWait is how long an engine may refuse to answer when the agent starts, before the
// agent begins without it: both may start with the host. One that is busy has engineSlow,
// as when it is looked for later: the agent would begin anew for it again and again.
const dockerWait = 5 * time.Second

// warmNetworks bounds the idle network sandboxes: each takes some 3 MB.
const warmNetworks = 8

// nowhere is an address for documentation, which no host has. That of a rootless engine's
// network may be another network's on this host.
const nowhere = "192.0.2.1"

// runtimes are the executors of an agent.
type runtimes struct {
	byExecutor map[string]runtime.Runtime
	info       docker.Info // zero without an engine
	gateway    string      // the host's address as containers see it
	root       string      // the engine's data folder, when it is on this host
	images     string      // the folder of its images, where it is another one
	engine     *docker.Runtime
	watch      *engineWatch // nil without an engine
	missing    error        // why there is no engine yet; nil where one is not wanted, too
	late       *docker.Runtime
	missed     time.Time // when the engine was found missing
}

// openRuntimes makes the executors that are configured. One that is configured
// and does not work is an error: the agent would take work that it cannot do. An engine
// that does not answer is missing; see late.go. Live is that of docker.Config; changed is
// called when refuses has news.
func openRuntimes(ctx context.Context, cfg Config, live func(context.Context) ([]string, error), changed func()) (*runtimes, error) {
	r := &runtimes{byExecutor: map[string]runtime.Runtime{}}
	if cfg.has(ci.ExecutorProcess) {
		p, err := process.New(process.Config{Root: filepath.Join(cfg.Dir, "process"), Init: processInit(ctx, cfg), InitLog: filepath.Join(cfg.Dir, "init.log"), Log: cfg.Log})
		if err != nil {
			return nil, err
		}
		r.byExecutor[ci.ExecutorProcess] = p
		if i := p.Info(); i.Reason != "" {
			cfg.Log.Info("not all limits of steps that run as processes are kept", "kept", i.Limits, "why", i.Reason)
		}
	}
	if !cfg.has(ci.ExecutorDocker) {
		return r, nil
	}
	pid1, err := containerInit(ctx, cfg.Dir)
	problem := ""
	if err != nil {
		pid1, problem = "", err.Error()
		cfg.Log.Warn("container steps run without an init: a busy shell ignores SIGTERM, so they are stopped with SIGKILL after the grace period", "error", err)
	}
	me := cfg.Identity.Identity()
	d, err := docker.New(docker.Config{
		Host: cfg.DockerHost, Cluster: me.Cluster, Agent: ci.AgentID(me.NodeID), Init: pid1, InitProblem: problem, Sandboxes: min(cfg.Slots, cfg.WarmNetworks),
		Reclaim: docker.Reclaim(cfg.Reclaim), Records: filepath.Join(cfg.Dir, "images.json"), Live: live, Log: cfg.Log,
	})
	if err != nil {
		return nil, err
	}
	info, err := ping(ctx, d.Ping)
	if err != nil {
		cfg.Log.Error("the Docker engine is unavailable: this agent runs no containers until it responds", "error", err)
		r.missing, r.late = err, d
		r.missed = time.Now()
		return r, nil
	}
	r.info = info
	r.root = localRoot(cfg, info.Root)
	if r.root != "" && info.Images != info.Root {
		r.images = localRoot(cfg, info.Images)
	}
	if r.gateway, err = d.Gateway(ctx); err != nil {
		return nil, errors.Join(err, d.Close(ctx))
	}
	if info.Rootless {
		r.gateway = nowhere
	}
	r.engine, r.watch = d, &engineWatch{ask: d.Answers, changed: changed, log: cfg.Log}
	r.byExecutor[ci.ExecutorDocker] = dockerRuntime{d, r.watch}
	return r, nil
}

// processInit returns the command line of the init of process steps, or nil for the runtime's default.
// That default is usually the slipway binary itself, which takes many times longer to start than the embedded init.
func processInit(ctx context.Context, cfg Config) []string {
	if len(cfg.ProcessInit) > 0 {
		return cfg.ProcessInit
	}
	dir, err := filepath.Abs(cfg.Dir)
	if err != nil {
		return nil
	}
	path, err := embedded.Extract(dir)
	if err == nil && path != "" {
		if err = works(ctx, path); err == nil {
			return []string{path}
		}
	}
	if err != nil {
		cfg.Log.Info("process steps start more slowly, because the embedded init cannot be used", "error", err)
	}
	return nil
}

// containerInit puts slipway-init into the agent's folder, for the engine to mount:
// see embedded.Load. The error says why there is none that works.
func containerInit(ctx context.Context, dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	binary, _, err := embedded.Load()
	if err != nil {
		return "", fmt.Errorf("%w; %s", err, embedded.Remedy)
	}
	path, err := embedded.Place(binary, dir)
	if err != nil {
		return "", err
	}
	return path, works(ctx, path)
}

// works tells why an init is none: it may be of another version, or lie on a file
// system without programs.
func works(ctx context.Context, path string) error {
	for try := 0; ; try++ {
		cmd := exec.CommandContext(ctx, path, stepinit.Pid1{Record: os.DevNull}.Args()...)
		err := cmd.Run()
		switch {
		case cmd.ProcessState.ExitCode() == stepinit.ExecUnusable:
			if err := exec.CommandContext(ctx, path, stepinit.SpeaksVerb, stepinit.Protocol).Run(); err != nil {
				return fmt.Errorf("%s is of another version: %w", path, err)
			}
			return nil
		case errors.Is(err, syscall.ETXTBSY) && try < 20:
			// Forked while it was written: until its exec, that process has it open too.
			time.Sleep(50 * time.Millisecond)
		default:
			return errors.Join(fmt.Errorf("%s does not work here", path), err)
		}
	}
}

// ping waits for the engine.
func ping(ctx context.Context, ask func(ctx context.Context) (docker.Info, error)) (docker.Info, error) {
	for late := time.After(dockerWait); ; {
		within, cancel := context.WithTimeout(ctx, engineSlow)
		info, err := ask(within)
		cancel()
		if err == nil {
			return info, nil
		}
		select {
		case <-late:
			return docker.Info{}, err
		case <-ctx.Done():
			return docker.Info{}, err
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// localRoot is the folder of the engine's data, unless it is on another host or
// cannot be looked at: then its disk is not watched.
func localRoot(cfg Config, root string) string {
	host := cmp.Or(cfg.DockerHost, os.Getenv("DOCKER_HOST"))
	if host != "" && !strings.HasPrefix(host, "unix://") {
		cfg.Log.Warn("the Docker engine is on another host: its disk is not watched", "host", host)
		return ""
	}
	if _, err := os.Stat(root); err != nil {
		cfg.Log.Warn("the Docker engine's data cannot be seen from here: its disk is not watched", "error", err)
		return ""
	}
	return root
}

// refuses says why no step can run here for now, or "". Where there are processes too,
// those that need the engine wait for it here.
func (r *runtimes) refuses() string {
	switch {
	case r.missing != nil && len(r.byExecutor) == 0:
		if time.Since(r.missed) >= engineRest {
			return unhealthy(r.missing)
		}
		return r.missing.Error()
	case r.watch == nil || len(r.byExecutor) > 1:
		return ""
	}
	return r.watch.refuses()
}

// close lets go of the engine, and takes the steps' network away when no step
// is on it.
func (r *runtimes) close(ctx context.Context, cfg Config) {
	engine := cmp.Or(r.engine, r.late)
	if engine == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopWait)
	defer cancel()
	if err := engine.Close(ctx); err != nil && r.missing == nil {
		cfg.Log.Warn("cannot clean up at the Docker engine", "error", err)
	}
}

// lock keeps a second agent out of the folder.
func lock(name string) (unlock func(), err error) {
	l, err := dirlock.Take(name)
	switch {
	case errors.Is(err, dirlock.ErrHeld):
		return nil, ci.Errorf(ci.Conflict, "cannot use the agent's directory %s: another agent is using it (%w)", filepath.Dir(name), err)
	case err != nil:
		return nil, ci.Errorf(ci.Invalid, "cannot use the agent's directory: %w", err)
	}
	return func() { _ = l.Release() }, nil // the end of the process does the same
}
