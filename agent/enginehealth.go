package agent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/agent/builds/engines"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ProbePrivateEngines starts a private engine with limits, runs a container in it, and removes
// both. An agent may be running. It uses Dir, RuntimeDir, DockerHost, StepEnv and EngineKeeper of cfg.
func ProbePrivateEngines(ctx context.Context, cfg Config) error {
	if len(cfg.EngineKeeper) == 0 {
		return ci.Errorf(ci.Invalid, "cannot start a private engine without Config.EngineKeeper")
	}
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	cfg.RuntimeDir = cmp.Or(cfg.RuntimeDir, runtimeDir(os.Getuid(), os.Getenv("XDG_RUNTIME_DIR")))
	name := id.New()
	dir, err := filepath.Abs(filepath.Join(existingParent(cfg.Dir), "slipway-probe-"+name))
	if err != nil {
		return err
	}
	err = errors.Join(createRuntimeDir(cfg.RuntimeDir), os.Mkdir(dir, 0o755))
	defer os.RemoveAll(dir)
	if err != nil {
		return err
	}
	pid1, err := containerInit(ctx, dir)
	if err != nil {
		return err
	}
	host, err := docker.New(docker.Config{Host: cfg.DockerHost, Cluster: "probe", Agent: ci.AgentID(name), Init: pid1, Log: cfg.Log})
	if err != nil {
		return err
	}
	r := &runtimes{engine: host}
	defer r.close(ctx, cfg)
	r.info, err = host.Ping(ctx)
	if err != nil {
		return err
	}
	return engines.Probe(ctx, engineConfig(cfg, r, filepath.Join(dir, "probe")))
}

// existingParent returns dir, or its nearest ancestor that exists.
func existingParent(dir string) string {
	for {
		_, err := os.Stat(dir)
		if err == nil || filepath.Dir(dir) == dir {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}

// probeEngines tests the private engines after failures, until ctx ends.
func (a *agent) probeEngines(ctx context.Context) error {
	cfg := engineConfig(a.cfg, a.runtimes, filepath.Join(a.cfg.Dir, "engine-probe"))
	err := engines.RemoveProbe(ctx, cfg)
	if err != nil {
		a.cfg.Log.Warn("cannot remove the test engine of an earlier agent", "error", err)
	}
	a.engines.health.Run(ctx, func(ctx context.Context) error {
		// An outage of the host's engine is handled elsewhere, and says nothing about private ones.
		err := a.runtimes.watch.withRetry(ctx, nil, func() error { return engines.Probe(ctx, cfg) })
		if err != nil && ctx.Err() == nil {
			a.cfg.Log.Error("a test of the private engines failed; run `slipway doctor` after a fix", "error", err)
		}
		return err
	})
	return nil
}

// reportEngines withdraws and restores the capability at the coordinators, until ctx ends.
func (a *agent) reportEngines(ctx context.Context) error {
	reported := true
	confirmed := true
	return lifecycle.Every(ctx, enginePollInterval, func() {
		available := a.engines.Available()
		if confirmed && available == reported {
			return
		}
		err := a.session.Describe(ctx, a.describe)
		reported = available
		confirmed = err == nil
		switch {
		case err != nil:
			a.cfg.Log.Warn("cannot report the state of the private engines", "error", err)
		case available:
			a.cfg.Log.Info("private engines work again")
		default:
			a.cfg.Log.Error("private engines keep failing: this agent takes no steps that need one", "error", a.engines.health.Err())
		}
	})
}
