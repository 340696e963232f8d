package hosting

import (
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
	"github.com/slipway-ci/slipway/shared/service"
)

// onWrongPlatform reports whether an instance was placed before a host reported that its image is for another platform.
// One that has been healthy stays, because its host evidently emulates that platform.
func (p *planner) onWrongPlatform(in *service.Instance, a *ci.Agent) bool {
	if in.HealthySince != 0 {
		return false
	}
	d := p.View.Deployment(p.service.Key, in.Deployment)
	return d != nil && state.ImageArchitectures(p.View, d).Refuses(a) != ""
}

// awaitScaledHost is called when no host can take an instance now. If none could even when empty and healthy, it
// notes a scaling group that can provide one, and returns the reason to wait. Otherwise it returns "".
func (p *planner) awaitScaledHost(d *service.Deployment) string {
	rule := state.ArchitecturesOf(p.View, d)
	scaling := state.ScalingOf(p.View)
	suits := func(a *ci.Agent) bool {
		starting := scaling.HostOf(a.ID) != nil && p.View.Host(a.ID) == nil
		return !starting && rule.Allows(platform.Arch(a)) && state.SuitsDeployment(p.View, a, d)
	}
	groups := slices.DeleteFunc(state.HostingGroups(p.View, d), func(g *scale.Group) bool {
		return !rule.Allows(platform.Arch(g.AgentOf(g.LatestOffer())))
	})
	if len(groups) == 0 || slices.ContainsFunc(p.View.Agents(), suits) {
		return ""
	}
	working := slices.IndexFunc(groups, func(g *scale.Group) bool { return !g.Paused })
	g := groups[max(working, 0)]
	p.awaited = append(p.awaited, g)
	if g.Paused {
		return fmt.Sprintf("no host of environment %s suits it, and group %s has failed to provide one; see `slipway pool show %s`", p.env.Name, g.Key(), g.Pool)
	}
	return fmt.Sprintf("no host of environment %s suits it, so a host of group %s is starting", p.env.Name, g.Key())
}

// bootTime returns how long the hosts that the plan waits for may take to join.
func (p *planner) bootTime() (longest time.Duration) {
	for _, g := range p.awaited {
		longest = max(longest, g.JoinTimeout)
	}
	return longest
}

// AwaitedGroups returns the scaling groups that must provide a host, because no present one suits a waiting instance or job.
func AwaitedGroups(v *state.View) map[scale.Key]bool {
	awaited := map[scale.Key]bool{}
	in := Input{View: v, Now: v.Stamp().Cluster, Wall: v.Stamp().Wall, LostAfter: maxLostAfter, NewID: func() string { return "" }}
	for _, s := range v.Services() {
		if s.Waiting == "" && !hasPendingRun(v, s.Key) {
			continue
		}
		p := newPlanner(in, s)
		p.decide()
		for _, g := range p.awaited {
			awaited[g.Key()] = true
		}
	}
	return awaited
}

func hasPendingRun(v *state.View, key service.Key) bool {
	return slices.ContainsFunc(state.JobsOf(v).List(key), func(job *service.Job) bool {
		return slices.ContainsFunc(job.Active(), func(run service.JobRun) bool { return run.Instance == "" })
	})
}
