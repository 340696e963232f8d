package reuse

import (
	"errors"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/internal/runs/stepenv"
	"github.com/slipway-ci/slipway/shared/ci"
)

// suits reports whether a container step could run on a host.
func suits(v *state.View, tenant ci.TenantID, a *ci.Agent, step *ci.Step) bool {
	for name, value := range step.Tags {
		has, ok := a.Tags[name]
		if !ok || has != value {
			return false
		}
	}
	pool := v.Pool(a.Pool)
	able := a.Has(ci.ExecutorDocker) && slices.Contains(a.Capabilities, ci.CapSources) && slices.Contains(a.Queues, step.Queue)
	return able && pool != nil && pool.Serves(tenant)
}

// platformsFor returns the platforms of the agents and scaling groups that could take a step.
func platformsFor(v *state.View, tenant ci.TenantID, step *ci.Step) (platforms []string) {
	hosts := slices.DeleteFunc(v.Agents(), func(a *ci.Agent) bool { return a.State != ci.AgentReady })
	for _, group := range state.ScalingOf(v).Groups() {
		hosts = append(hosts, group.AgentOf(group.LatestOffer().Best()))
	}
	for _, a := range hosts {
		platform := stepenv.HostOf(a).Platform
		if !slices.Contains(platforms, platform) && suits(v, tenant, a, step) {
			platforms = append(platforms, platform)
		}
	}
	return platforms
}

// mayRunOn reports whether a step could get a host of a platform. It is true if either side is unknown.
func mayRunOn(v *state.View, tenant ci.TenantID, step *ci.Step, platform string) bool {
	platforms := platformsFor(v, tenant, step)
	return platform == "" || len(platforms) == 0 || slices.Contains(platforms, platform)
}

// hostOf returns the host of a finished attempt. A single-use host may already have been removed.
func hostOf(v *state.View, tenant ci.TenantID, step *ci.Step, at *ci.Attempt) (stepenv.Host, error) {
	agent := v.Agent(at.Agent)
	if agent != nil {
		return stepenv.HostOf(agent), nil
	}
	platforms := platformsFor(v, tenant, step)
	if len(platforms) != 1 {
		return stepenv.Host{}, errors.New("its agent has been removed, so its platform is unknown")
	}
	return stepenv.Host{Platform: platforms[0]}, nil
}
