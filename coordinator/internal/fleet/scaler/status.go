package scaler

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/internal/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// statusOf returns the part of a host's status that the state has.
func statusOf(v *state.View, g *scale.Group, h *scale.Host) scale.Status {
	scaling := state.ScalingOf(v)
	s := scale.Status{Host: h, Occupied: scaling.Occupant(h) != "", Ambiguous: scaling.Unidentified(h) != nil}
	var agent *ci.Agent // a connected one, if there is any
	for _, id := range h.Agents {
		a := v.Agent(id)
		listed := a != nil && a.State != ci.AgentGone
		if listed && (agent == nil || agent.Away()) {
			agent = a
		}
	}
	if agent == nil {
		s.Departed = true
		return s
	}
	s.Silent = agent.Away()
	s.Cordoned = agent.Drain != nil
	s.Fault = faultOf(g, agent, s.Occupied)
	return s
}

func faultOf(g *scale.Group, a *ci.Agent, occupied bool) string {
	othersHaveDocker := g.Profile != nil && slices.Contains(g.Profile.Executors, ci.ExecutorDocker)
	switch {
	case a.Away():
		return "its agent does not respond"
	case a.HealthCause() != "":
		return "it is unhealthy: " + a.HealthCause()
	case a.Refuses != "" && !occupied: // a disk can be full because of the steps that run
		return "it refuses work: " + a.Refuses
	case othersHaveDocker && a.Tags[ci.TagDockerEngine] != "":
		return "its Docker engine is unavailable: " + a.Tags[ci.TagDockerEngine]
	}
	return ""
}

// sampleOf returns the peak of a group's current minute, and whether it differs from the last stored sample.
func sampleOf(v *state.View, s scale.Situation) (now scale.Sample, changed bool) {
	scaling := state.ScalingOf(v)
	now = scale.Sample{At: time.Now().UTC().Truncate(time.Minute), Hosts: len(s.Hosts), Waiting: s.Demand.Steps}
	for _, h := range s.Hosts {
		now.Running += scaling.Steps(h.Host)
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
