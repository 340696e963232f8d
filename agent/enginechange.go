package agent

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/agent/fleet/hostprobe"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// If the Docker engine is unavailable at startup, the agent starts without it. It offers its process executor
// if it has one, and otherwise refuses steps. Existing container attempts wait in the supervisor and are
// still reported to the coordinators.
//
// Addresses, tags and monitored disks all depend on the engine, so the agent restarts once the engine
// responds.

// awaitEngine returns errRestart once the engine responds, or nil when ctx ends.
func (a *agent) awaitEngine(ctx context.Context) (restartErr error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	_ = lifecycle.Every(ctx, enginePollInterval, func() {
		callCtx, cancel := context.WithTimeout(ctx, enginePingTimeout)
		defer cancel()
		if _, err := a.runtimes.pendingEngine.Ping(callCtx); err != nil {
			return
		}
		a.cfg.Log.Info("the Docker engine is available: restarting the agent with container support")
		restartErr = a.requestRestart()
		stop()
	})
	return restartErr
}

// watchEngineChange returns errRestart once the engine's version or data directories differ from those at
// startup.
func (a *agent) watchEngineChange(ctx context.Context) (restartErr error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	r := a.runtimes
	_ = lifecycle.Every(ctx, engineChangeInterval, func() {
		callCtx, cancel := context.WithTimeout(ctx, enginePingTimeout)
		defer cancel()
		current, err := r.engine.Ping(callCtx)
		if err != nil || current.Version == r.info.Version && current.Root == r.info.Root && current.Images == r.info.Images {
			return
		}
		a.cfg.Log.Info("the Docker engine has changed: restarting the agent", "version", current.Version, "data", current.Root, "version before", r.info.Version, "data before", r.info.Root)
		restartErr = a.requestRestart()
		stop()
	})
	return restartErr
}

// reportExecutors notifies the coordinators when the engine is lost and when it recovers.
func (a *agent) reportExecutors(ctx context.Context) error {
	reported := a.runtimes.offeredExecutors(a.cfg.Executors)
	return lifecycle.Every(ctx, enginePollInterval, func() {
		current := a.runtimes.offeredExecutors(a.cfg.Executors)
		if slices.Equal(current, reported) {
			return
		}
		if err := a.session.Describe(ctx, a.describe); err != nil {
			a.cfg.Log.Warn("the coordinators may not have received this agent's new executors yet", "executors", current, "error", err)
			reported = nil
			return
		}
		a.cfg.Log.Warn("this agent's executors have changed", "executors", current)
		reported = current
	})
}

// offeredExecutors returns the working executors among all. If none works it returns all, and the agent
// refuses steps with a reason instead.
func (r *runtimes) offeredExecutors(all []string) []string {
	withoutDocker := r.missing != nil && len(r.byExecutor) > 0 || r.watch != nil && len(r.byExecutor) > 1 && r.watch.lost()
	if !withoutDocker {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(e string) bool { return e == ci.ExecutorDocker })
}

func (r *runtimes) offersContainers(all []string) bool {
	return slices.Contains(r.offeredExecutors(all), ci.ExecutorDocker)
}

// declare adds the tag that explains why an agent with both executors offers no containers.
func (r *runtimes) declare(a *ci.Agent) {
	cause := r.missing
	if r.watch != nil {
		cause = r.watch.cause()
	}
	if cause != nil && !slices.Contains(a.Executors, ci.ExecutorDocker) {
		a.Tags[ci.TagDockerEngine] = hostprobe.Line(cause.Error())
	}
}
