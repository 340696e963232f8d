package scaler

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
)

// statusOf returns the part of a host's status that the state has.
func statusOf(v *state.View, g *scale.Group, h *scale.Host) scale.Status {
	scaling := state.ScalingOf(v)
	s := scale.Status{Host: h, Steps: scaling.Steps(h)}
	switch {
	case scaling.HasVolume(h):
		s.Load = scale.HasVolume
	case scaling.Occupant(h) != "":
		s.Load = scale.Redundant // until checkInstances finds otherwise
	}
	var agent *ci.Agent // a connected one, if there is any
	for _, id := range h.Agents {
		a := v.Agent(id)
		listed := a != nil && a.State != ci.AgentGone
		if listed && (agent == nil || agent.Away()) {
			agent = a
		}
	}
	if agent == nil {
		s.Agent = scale.Absent
		if scaling.Unidentified(h) != nil {
			s.Agent = scale.Ambiguous
		}
		s.Cordoned = slices.ContainsFunc(h.Agents, func(id ci.AgentID) bool { return removed(v, id) })
		return s
	}
	if agent.Away() {
		s.Agent = scale.Silent
	}
	s.Cordoned = agent.Drain != nil && h.State == scale.Ready
	s.Fault = cmp.Or(scale.Fault(agent, s.Occupied()), engineFault(g, agent))
	return s
}

// lacksBucket reports whether a host's agent is healthy, and refuses work only because it has not reached the bucket yet.
func lacksBucket(v *state.View, h *scale.Host) bool {
	return slices.ContainsFunc(h.Agents, func(id ci.AgentID) bool {
		a := v.Agent(id)
		return a != nil && !a.Away() && a.HealthCause() == "" && hostfault.LacksBucket(a)
	})
}

func removed(v *state.View, id ci.AgentID) bool {
	node := v.Node(string(id))
	return node != nil && node.Removed != nil
}

// engineFault blames a host for lacking Docker only if its group is known to deliver it.
func engineFault(g *scale.Group, a *ci.Agent) string {
	cause := a.Tags[ci.TagDockerEngine]
	hasDocker := func(o scale.Offer) bool { return slices.Contains(o.Executors, ci.ExecutorDocker) }
	if cause == "" || !slices.ContainsFunc(g.Learned(), hasDocker) {
		return ""
	}
	return "its Docker engine is unavailable: " + cause
}

// checkInstances finds out what a drain would do to the instances of each host.
func (t *term) checkInstances(v *state.View, s scale.Situation) {
	for i := range s.Hosts {
		h := &s.Hosts[i]
		if !h.Occupied() {
			continue
		}
		for _, agent := range h.Agents {
			movable, redundant := t.Movable(v, agent)
			switch {
			case !movable:
				h.Load = max(h.Load, scale.Immovable)
			case !redundant:
				h.Load = max(h.Load, scale.Movable)
			}
		}
	}
}

// sampleOf returns the peak of a group's current minute, and whether it differs from the last stored sample.
func sampleOf(v *state.View, s scale.Situation) (now scale.Sample, changed bool) {
	scaling := state.ScalingOf(v)
	now = scale.Sample{At: time.Now().UTC().Truncate(time.Minute), Hosts: len(s.Hosts), Waiting: s.Demand.Steps}
	for _, h := range s.Hosts {
		now.Running += h.Steps
	}
	var last scale.Sample
	stored := scaling.Samples(s.Group.Key())
	if len(stored) > 0 {
		last = stored[len(stored)-1]
	}
	if now.At.Equal(last.At) {
		now.Hosts = max(now.Hosts, last.Hosts)
		now.Running = max(now.Running, last.Running)
		now.Waiting = max(now.Waiting, last.Waiting)
	}
	last.At = now.At
	return now, now != last
}
