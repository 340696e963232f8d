package hosting

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// rateLifetime returns the fields of a candidate that let scaled hosts stop.
func rateLifetime(v *state.View, a *ci.Agent) (keepsAlive, transience int) {
	if a.Temporary {
		transience = 1
	}
	scaling := state.ScalingOf(v)
	h := scaling.HostOf(a.ID)
	if h == nil {
		return 0, transience
	}
	if scaling.Group(h.Group).Min == 0 {
		keepsAlive = 1
	}
	if len(v.ServicesOn(a.ID)) == 0 || outdated(v, a.ID) {
		transience = 2
	}
	return keepsAlive, transience
}

func outdated(v *state.View, agent ci.AgentID) bool {
	scaling := state.ScalingOf(v)
	h := scaling.HostOf(agent)
	return h != nil && h.Generation != scaling.Group(h.Group).Generation
}

// Movable reports whether a drain of a scaled host's agent would now move all its instances. With redundant,
// they would go to hosts that run in any case, so the drain would save a machine.
func Movable(v *state.View, agent ci.AgentID) (movable, redundant bool) {
	redundant = true
	var moved []*service.Instance
	for _, s := range v.ServicesOn(agent) {
		for _, in := range s.Instances {
			if in.Agent != agent || !in.Holds() || in.Want == service.WantStop {
				continue
			}
			next := replacement(v, s, &in, moved)
			if next == nil {
				return false, false
			}
			moved = append(moved, next)
			redundant = redundant && s.Target == 0 && absorbs(v, s, agent, next.Agent)
		}
	}
	return true, redundant
}

// replacement places an instance on another host, beside those that have already moved. It returns nil if it cannot.
func replacement(v *state.View, s *service.Service, in *service.Instance, moved []*service.Instance) *service.Instance {
	p := &planner{
		Input: Input{View: v, Now: v.Stamp().Cluster, LostAfter: maxLostAfter, NewID: func() string { return "" }},
		env:   v.Environment(s.Key.Environment), service: s, process: in.Process, parked: moved, vacated: in.Agent,
		views: map[view]*service.Deployment{},
	}
	if !running(in) || in.IsJob() || p.env == nil {
		return nil
	}
	d := p.deployment(in.Deployment)
	if d == nil || len(d.Config.Volumes) > 0 {
		return nil
	}
	for _, other := range s.Instances {
		if other.Process == in.Process && v.Agent(other.Agent) != nil {
			p.instances = append(p.instances, &other)
		}
	}
	return p.place(d, service.WantRun, false)
}

// absorbs reports whether an instance that moves between two agents keeps no further machine running. A scaled
// destination must be in the same group, which drains one such host at a time, and must not cost the service its spread.
func absorbs(v *state.View, s *service.Service, from, to ci.AgentID) bool {
	scaling := state.ScalingOf(v)
	destination := scaling.HostOf(to)
	if destination == nil {
		return true
	}
	origin := scaling.HostOf(from)
	sameGroup := origin != nil && origin.Group == destination.Group
	services := v.ServicesOn(to)
	return sameGroup && len(services) > 0 && !slices.Contains(services, s)
}
