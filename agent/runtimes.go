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

	"github.com/slipway-ci/slipway/agent/network/proxy"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/process"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/agent/runs/stepinit/embedded"
	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/ci"
)

// engineStartupWait is how long a starting agent retries a failing engine before it continues without one.
// Both may be starting at boot. Each ping still gets enginePingTimeout, as in awaitEngine; otherwise a busy
// engine would cause a restart loop.
const engineStartupWait = 5 * time.Second

// warmNetworks bounds the idle network sandboxes: each uses about 3 MB.
const warmNetworks = 8

// unroutableAddr is a documentation address (RFC 5737) that no host has. It replaces the gateway address of a
// rootless engine, which may belong to a different network on this host.
const unroutableAddr = "192.0.2.1"

// runtimes are the executors of an agent.
type runtimes struct {
	byExecutor    map[string]runtime.Runtime
	containers    runtime.Containers // nil without an engine
	info          docker.Info        // zero without an engine
	gateway       string             // the host's address as containers see it
	root          string             // the engine's data directory, if it is on this host
	images        string             // the engine's image directory, if it differs from root
	engine        *docker.Runtime
	watch         *engineWatch // nil without an engine
	missing       error        // why the engine was unavailable at startup; nil if none is configured
	pendingEngine *docker.Runtime
	missingSince  time.Time // when the engine was found missing
}

// openRuntimes creates the configured executors. It fails if one of them is broken, because the agent would
// accept work it cannot run. An unresponsive engine is only recorded as missing; see enginechange.go. live
// becomes docker.Config.Live. changed is called when refusalReason may have changed.
func openRuntimes(ctx context.Context, cfg Config, live func(context.Context) ([]string, error), changed func()) (*runtimes, error) {
	r := &runtimes{byExecutor: map[string]runtime.Runtime{}}
	if cfg.hasExecutor(ci.ExecutorProcess) {
		p, err := process.New(process.Config{Root: filepath.Join(cfg.Dir, "process"), Init: processInit(ctx, cfg), InitLog: filepath.Join(cfg.Dir, "init.log"), Log: cfg.Log})
		if err != nil {
			return nil, err
		}
		r.byExecutor[ci.ExecutorProcess] = p
		if i := p.Info(); i.Reason != "" {
			cfg.Log.Info("some resource limits of process steps cannot be enforced on this host", "kept", i.Limits, "why", i.Reason)
		}
	}
	if !cfg.hasExecutor(ci.ExecutorDocker) {
		return r, nil
	}
	pid1, err := containerInit(ctx, cfg.Dir)
	problem := ""
	if err != nil {
		pid1, problem = "", err.Error()
		cfg.Log.Warn("container steps run without an init: a busy shell ignores SIGTERM, so they are stopped with SIGKILL after the grace period", "error", err)
	}
	self := cfg.Identity.Identity()
	var runAsRoot func(context.Context, string) error
	if os.Geteuid() == 0 {
		runAsRoot = proxy.RunScript
	}
	d, err := docker.New(docker.Config{
		Host: cfg.DockerHost, Cluster: self.Cluster, Agent: ci.AgentID(self.NodeID), Init: pid1, InitProblem: problem, Sandboxes: min(cfg.Slots, cfg.WarmNetworks),
		Reclaim: docker.Reclaim(cfg.Reclaim), Records: filepath.Join(cfg.Dir, "images.json"), Live: live, Log: cfg.Log,
		Probes: filepath.Join(cfg.Dir, "probes"), GuardMetadata: cfg.GuardMetadata, RunAsRoot: runAsRoot,
	})
	if err != nil {
		return nil, err
	}
	info, err := pingAtStartup(ctx, d.Ping)
	if err != nil {
		cfg.Log.Error("the Docker engine is unavailable: this agent runs no containers until it responds", "error", err)
		r.missing, r.pendingEngine = err, d
		r.missingSince = time.Now()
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
		r.gateway = unroutableAddr
	}
	r.engine, r.watch = d, &engineWatch{ping: d.Answers, changed: changed, log: cfg.Log}
	r.containers = dockerRuntime{d, r.watch}
	r.byExecutor[ci.ExecutorDocker] = r.containers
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
		if err = checkInit(ctx, path); err == nil {
			return []string{path}
		}
	}
	if err != nil {
		cfg.Log.Info("process steps start more slowly, because the embedded init cannot be used", "error", err)
	}
	return nil
}

// containerInit installs slipway-init in dir for the engine to mount, and returns its path; see
// embedded.Load. It fails if no working init is available.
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
	return path, checkInit(ctx, path)
}

// checkInit returns an error if the init at path is unusable, for example because it has a different version
// or is on a noexec file system.
func checkInit(ctx context.Context, path string) error {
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
			// A child that was forked while the file was being written holds it open until its exec.
			time.Sleep(50 * time.Millisecond)
		default:
			return errors.Join(fmt.Errorf("%s does not work here", path), err)
		}
	}
}

// pingAtStartup pings the engine until it responds or engineStartupWait has passed.
func pingAtStartup(ctx context.Context, ping func(ctx context.Context) (docker.Info, error)) (docker.Info, error) {
	for timeout := time.After(engineStartupWait); ; {
		callCtx, cancel := context.WithTimeout(ctx, enginePingTimeout)
		info, err := ping(callCtx)
		cancel()
		if err == nil {
			return info, nil
		}
		select {
		case <-timeout:
			return docker.Info{}, err
		case <-ctx.Done():
			return docker.Info{}, err
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// localRoot returns the engine directory root, or "" if it is on another host or inaccessible. In that case
// its disk is not monitored.
func localRoot(cfg Config, root string) string {
	host := cmp.Or(cfg.DockerHost, os.Getenv("DOCKER_HOST"))
	if host != "" && !strings.HasPrefix(host, "unix://") {
		cfg.Log.Warn("the Docker engine is on another host: its disk is not monitored", "host", host)
		return ""
	}
	if _, err := os.Stat(root); err != nil {
		cfg.Log.Warn("the Docker engine's data directory is not visible to the agent: its disk is not monitored", "error", err)
		return ""
	}
	return root
}

// refusalReason returns why no step can currently run, or "". An agent that also runs processes does not
// refuse; its container steps wait for the engine.
func (r *runtimes) refusalReason() string {
	switch {
	case r.missing != nil && len(r.byExecutor) == 0:
		if time.Since(r.missingSince) >= engineRestartGrace {
			return unhealthy(r.missing)
		}
		return r.missing.Error()
	case r.watch == nil || len(r.byExecutor) > 1:
		return ""
	}
	return r.watch.refusalReason()
}

// close closes the engine client, and removes the step network if no step uses it.
func (r *runtimes) close(ctx context.Context, cfg Config) {
	engine := cmp.Or(r.engine, r.pendingEngine)
	if engine == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if err := engine.Close(ctx); err != nil && r.missing == nil {
		cfg.Log.Warn("cannot clean up the Docker engine's unused resources", "error", err)
	}
}

// lockDataDir prevents a second agent from using the data directory.
func lockDataDir(name string) (unlock func(), err error) {
	l, err := dirlock.Take(name)
	switch {
	case errors.Is(err, dirlock.ErrHeld):
		return nil, ci.Errorf(ci.Conflict, "cannot use the agent's directory %s: another agent is using it (%w)", filepath.Dir(name), err)
	case err != nil:
		return nil, ci.Errorf(ci.Invalid, "cannot use the agent's directory: %w", err)
	}
	return func() { _ = l.Release() }, nil // process exit releases it too
}
