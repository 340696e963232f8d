package reuse

import (
	"errors"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

// suits reports whether a container step could run on a host.
func suits(v *state.View, tenant ci.TenantID, a *ci.Agent, step *ci.Step) bool {
	for name, value := range step.Tags {
		if !platform.MatchesTag(a.Tags, name, value) {
			return false
		}
	}
	pool := v.Pool(a.Pool)
	able := a.Has(ci.ExecutorDocker) && !a.TooOld() && slices.Contains(a.Queues, step.Queue)
	return able && pool != nil && pool.Serves(tenant)
}

// mayRunOn reports whether a platform is among those that a step can get. It is true if either side is unknown.
func mayRunOn(platforms []string, name string) bool {
	return name == "" || len(platforms) == 0 || slices.Contains(platforms, name)
}

// hostOf returns the host of a finished attempt. A single-use host may already have been removed.
func (l *Loop) hostOf(v *state.View, r *ci.Run, def *ci.Step, at *ci.Attempt) (stepenv.Host, error) {
	agent := v.Agent(at.Agent)
	if agent != nil {
		return stepenv.HostOf(agent), nil
	}
	if at.Platform != "" {
		return stepenv.Host{Platform: at.Platform}, nil
	}
	platforms := l.Platforms(v, r, def)
	if slices.Contains(platforms, ci.DefaultPlatform) {
		return stepenv.Host{Platform: ci.DefaultPlatform}, nil
	}
	if len(platforms) != 1 {
		return stepenv.Host{}, errors.New("its agent has been removed, so its platform is unknown")
	}
	return stepenv.Host{Platform: platforms[0]}, nil
}
