package state

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

// An agent belongs to a scaled host by the join token that the host's start was given or, in an
// Auto Scaling group, by the instance that it names. This file keeps that binding and its consequences.

// The indexes of scaled hosts. Each key ends with the host's ID.
const (
	hostsByGroup = iota
	hostsByMachine
	hostsByAgent
	hostsByToken
)

var scaledHostTable = register(tableSpec[string, *scale.Host]{
	name: "scaledhost", field: func(t *tables) **table[string, *scale.Host] { return &t.scaledHosts },
	less: cmp.Less[string], key: func(h *scale.Host) string { return h.ID },
	indexes: indexed(
		func(h *scale.Host, emit func(string)) { emit(join(string(h.Group), h.ID)) },
		func(h *scale.Host, emit func(string)) { emit(join(h.Machine, h.ID)) },
		func(h *scale.Host, emit func(string)) {
			for _, agent := range h.Agents {
				emit(join(string(agent), h.ID))
			}
		},
		func(h *scale.Host, emit func(string)) {
			for _, token := range h.Tokens {
				emit(join(string(token), h.ID))
			}
		},
	),
	survivesRestore: true,
})

// Host returns a host by its ID, or nil.
func (s Scaling) Host(id string) *scale.Host {
	h, _ := s.v.t.scaledHosts.get(id)
	return h
}

// Hosts returns a group's hosts by ID.
func (s Scaling) Hosts(group scale.Key) []*scale.Host { return s.hostsBy(hostsByGroup, string(group)) }

// HostOf returns the host of an agent, or nil if it is in no group.
func (s Scaling) HostOf(agent ci.AgentID) *scale.Host {
	return cmp.Or(s.hostsBy(hostsByAgent, string(agent))...)
}

// HostAt returns the host of a machine, or nil.
func (s Scaling) HostAt(machine string) *scale.Host {
	return cmp.Or(s.hostsBy(hostsByMachine, machine)...)
}

func (s Scaling) hostsBy(index int, value string) (hosts []*scale.Host) {
	if value == "" || s.v.t.scaledHosts.len() == 0 {
		return nil
	}
	s.v.t.scaledHosts.indexes[index].ascend(value+sep, func(key string) bool {
		hosts = append(hosts, s.Host(split(key)[1]))
		return true
	})
	return hosts
}

// claimedBy returns the instance that an agent names, if it is of a group in the agent's pool.
// A single-use instance belongs to the first agent that names it.
func (s Scaling) claimedBy(a *ci.Agent) *scale.Host {
	h := s.HostAt(a.Tags[scale.TagInstance])
	if h == nil {
		return nil
	}
	g := s.Group(h.Group)
	taken := g.SingleUse && len(h.Agents) > 0
	if !g.SharesJoinToken() || g.Pool != a.Pool || taken {
		return nil
	}
	return h
}

// SingleUse reports whether an agent's host may be given to one step. Such an agent must receive
// no service, and no credentials other than that step's.
func (s Scaling) SingleUse(a *ci.Agent) bool {
	h := s.HostOf(a.ID)
	if h == nil {
		return s.closed(a.Pool)
	}
	return s.Group(h.Group).SingleUse
}

// Bars returns why an agent gets no step even if a user resumes it, or "".
func (s Scaling) Bars(a *ci.Agent) string {
	h := s.HostOf(a.ID)
	switch {
	case h == nil && s.closed(a.Pool):
		return "its pool has single-use instances, and its tag " + scale.TagInstance + " names no new instance of the pool's groups"
	case h != nil && h.State != scale.Ready:
		return "its host is being retired: " + h.Reason
	}
	return ""
}

// Occupant names what keeps a host from stopping: "a step", "a service" or "a volume". It returns "" if nothing does.
func (s Scaling) Occupant(h *scale.Host) string {
	for _, id := range h.Agents {
		switch {
		case len(s.v.AttemptsOf(id)) > 0:
			return "a step"
		case s.hasInstances(id):
			return "a service"
		case s.v.t.volumes.indexes[volumesByAgent].has(string(id)):
			return "a volume"
		}
	}
	return ""
}

// HasVolume reports whether a host has data, which neither moves by itself nor may be given up.
func (s Scaling) HasVolume(h *scale.Host) bool {
	return slices.ContainsFunc(h.Agents, func(id ci.AgentID) bool { return s.v.t.volumes.indexes[volumesByAgent].has(string(id)) })
}

func (s Scaling) hasInstances(agent ci.AgentID) bool {
	for _, svc := range s.v.ServicesOn(agent) {
		for _, in := range svc.Instances {
			if in.Agent == agent && in.Holds() {
				return true
			}
		}
	}
	return false
}

// Steps returns how many steps a host runs.
func (s Scaling) Steps(h *scale.Host) (n int) {
	for _, id := range h.Agents {
		n += s.v.Load(id).Slots
	}
	return n
}

// Unidentified returns an agent that may run on an instance which seems not to have joined, or nil.
// The instance must not be stopped then, because that agent takes steps.
func (s Scaling) Unidentified(h *scale.Host) *ci.Agent {
	g := s.Group(h.Group)
	if !g.SharesJoinToken() || h.Machine == "" || len(h.Agents) > 0 {
		return nil
	}
	for _, a := range s.v.Agents() {
		instance := a.Tags[scale.TagInstance]
		recent := h.Adopted || !a.JoinedAt.Before(h.Since)
		anonymous := instance == "" && a.Pool == g.Pool && recent
		suspect := anonymous || instance == h.Machine
		if suspect && a.State != ci.AgentGone && s.HostOf(a.ID) == nil && s.Bars(a) == "" {
			return a
		}
	}
	return nil
}

// admitScaled binds a new node to the host for which its token was created, and revokes the host's other tokens.
func (x *tx) admitScaled(n *ci.Node) {
	for _, old := range ScalingOf(x.view()).hostsBy(hostsByToken, string(n.Token)) {
		h := *old
		h.Agents = append(slices.Clone(h.Agents), ci.AgentID(n.ID))
		x.t.scaledHosts.put(h.ID, &h)
		for _, token := range h.Tokens {
			if token != n.Token {
				x.t.joins.delete(token)
			}
		}
	}
}

// checkScaled names the agent of a program's host after that host, because clones of one machine image often
// have the same host name. It refuses an agent whose instance is being stopped.
func (x *tx) checkScaled(a *ci.Agent) error {
	s := ScalingOf(x.view())
	h := s.HostOf(a.ID)
	if h != nil && h.Machine == h.ID {
		a.Name = h.ID
	}
	claimed := s.HostAt(a.Tags[scale.TagInstance])
	if h == nil && claimed != nil && claimed.State == scale.Stopping {
		return ci.Errorf(ci.Forbidden, "cannot register agent %s: its instance %s is being stopped", a.Name, claimed.Machine)
	}
	return nil
}

// healthUnknown is the refusal of a new host until its first heartbeat replaces it. Steps already wait for
// the host, and would lose a retry to each unhealthy one.
const healthUnknown = "it has not reported its health yet"

// registerScaled applies an agent's group to it, if it has one. The caller stores the agent.
func (x *tx) registerScaled(a *ci.Agent) {
	s := ScalingOf(x.view())
	h := cmp.Or(s.HostOf(a.ID), s.claimedBy(a))
	if h == nil {
		return
	}
	e := x.editGroup(h.Group)
	if h.State == scale.Starting && x.keepsEvidence() {
		a.Refuses = cmp.Or(a.Refuses, healthUnknown)
	}
	e.join(*h, a)
	e.save()
}

// useScaled retires a single-use host in the same command that assigns its step.
func (x *tx) useScaled(agent ci.AgentID) {
	s := ScalingOf(x.view())
	h := s.HostOf(agent)
	if h == nil || !s.Group(h.Group).SingleUse {
		return
	}
	c := h.Change(scale.Drain, scale.UsedReason).Because(scale.Used)
	e := x.editGroup(h.Group)
	if !h.Unproven {
		e.judge(*h, c)
	}
	e.drain(*h, c)
	e.save()
}

// costsBoot reports whether an agent's host is single-use, or has joined while an attempt waited.
func (x *tx) costsBoot(agent ci.AgentID, a *ci.Attempt) bool {
	s := ScalingOf(x.view())
	h := s.HostOf(agent)
	if h == nil || !x.keepsEvidence() {
		return false
	}
	return s.Group(h.Group).SingleUse || h.Since.After(a.QueuedAt)
}

// proveScaled credits a host with the first step that it has run to its end.
func (x *tx) proveScaled(o *ReportAttempt) {
	h := ScalingOf(x.view()).HostOf(o.Agent)
	if h == nil || !h.Unproven || !o.Exited || o.Reason == ci.ReasonAgentShutdown {
		return
	}
	e := x.editGroup(h.Group)
	e.prove(*h)
	e.save()
}

// retireSingleUse follows a restore: any single-use host may have run a step since the snapshot.
func (x *tx) retireSingleUse() {
	for _, h := range rowsOf(x.t.scaledHosts) {
		e := x.editGroup(h.Group)
		if e.group.SingleUse && h.Active() {
			e.drain(*h, h.Change(scale.Drain, "it is single-use, and the state was restored"))
		}
	}
}
