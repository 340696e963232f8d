package agent

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/agent/internal/fleet/hostprobe"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
)

// An engine that does not answer when the agent starts keeps neither processes from
// running nor the coordinators from hearing of containers that run:
//
//	start ──answers──> an agent with containers
//	  ^   └─does not─> one without: it refuses, or offers processes; what ran in containers
//	  │                                                   waits in the supervisor
//	  └──────────────────answers─────────────────┘
//
// Addresses, tags and disks hang on the engine: the agent begins anew.

// awaitEngine has the agent begin anew once the engine answers.
func (a *agent) awaitEngine(ctx context.Context) (came error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	_ = lifecycle.Every(ctx, engineLook, func() {
		within, cancel := context.WithTimeout(ctx, engineSlow)
		defer cancel()
		if _, err := a.runtimes.late.Ping(within); err != nil {
			return
		}
		a.cfg.Log.Info("the Docker engine is available: restarting the agent with container support")
		came = a.beginAnew()
		stop()
	})
	return came
}

// sameEngine has the agent begin anew once its engine is another version than at its start, or
// has its data elsewhere.
func (a *agent) sameEngine(ctx context.Context) (other error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	r := a.runtimes
	_ = lifecycle.Every(ctx, engineSame, func() {
		within, cancel := context.WithTimeout(ctx, engineSlow)
		defer cancel()
		now, err := r.engine.Ping(within)
		if err != nil || now.Version == r.info.Version && now.Root == r.info.Root && now.Images == r.info.Images {
			return
		}
		a.cfg.Log.Info("the Docker engine has changed: restarting the agent", "version", now.Version, "data", now.Root, "version before", r.info.Version, "data before", r.info.Root)
		other = a.beginAnew()
		stop()
	})
	return other
}

// offer tells the coordinators when the engine is lost, and when it is back.
func (a *agent) offer(ctx context.Context) error {
	told := a.runtimes.offers(a.cfg.Executors)
	return lifecycle.Every(ctx, engineLook, func() {
		now := a.runtimes.offers(a.cfg.Executors)
		if slices.Equal(now, told) {
			return
		}
		if err := a.session.Describe(ctx, a.describe); err != nil {
			a.cfg.Log.Warn("the coordinators may not know yet what this agent offers", "executors", now, "error", err)
			told = nil
			return
		}
		a.cfg.Log.Warn("this agent offers other executors", "executors", now)
		told = now
	})
}

// offers are those of the executors that work; all, where there is no other: then the
// agent refuses steps, and says why.
func (r *runtimes) offers(all []string) []string {
	without := r.missing != nil && len(r.byExecutor) > 0 || r.watch != nil && len(r.byExecutor) > 1 && r.watch.lost()
	if !without {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(e string) bool { return e == ci.ExecutorDocker })
}

func (r *runtimes) offersContainers(all []string) bool {
	return slices.Contains(r.offers(all), ci.ExecutorDocker)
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
