package state

import (
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

// This file has the simulated actions on scaling groups and on the health of hosts.

// playFleet adds about n entries. Scaled hosts have logs of their own, because a host needs many commands.
func (g *logGenerator) playFleet(n int) {
	end := len(g.log.Entries) + n
	for len(g.log.Entries) < end {
		g.passTime()
		other := oneOf(g, g.changeScaleGroup, g.changeScaleGroup, g.changeHealth, g.build)
		oneOf(g, other, g.requestHost, g.advanceHost, g.advanceHost, g.advanceHost)(g.store.View())
	}
}

func (g *logGenerator) changeScaleGroup(*View) {
	name := oneOf(g, "small", "once", "asg")
	driver := scale.Driver{Command: oneOf(g, "start", "start", "start", "other")}
	if name == "asg" {
		driver = scale.Driver{ASG: "builders"}
	}
	put := scaledGroup(driver, name == "once")
	put.Group = name
	put.Spec.Max = g.IntN(5)
	put.Spec.Tags["size"] = oneOf(g, "s", "s", "l")
	key := scale.KeyOf(put.Pool, name)
	g.propose(oneOf[Op](g, put, put, put,
		&RemoveScaleGroup{Group: key, Abandon: g.oneIn(3)},
		&RefreshScaleGroups{Pool: put.Pool, Group: oneOf(g, "", name)},
		&ReportUnfitHosts{Group: key, Problem: oneOf(g, "", "too little memory")},
		&ReportScaleDriver{Group: key, Error: oneOf(g, "", "no capacity")},
		&SampleScaleGroup{Group: key, Sample: scale.Sample{At: g.stamp().Wall.Truncate(time.Minute), Hosts: g.IntN(3)}},
	))
}

func (g *logGenerator) requestHost(v *View) {
	group := oneOf(g, ScalingOf(v).Groups()...)
	if group == nil {
		return
	}
	change := scale.Change{Action: scale.Request, Host: g.newID(), Reason: "a step waits"}
	if group.ASG != "" && g.oneIn(6) {
		change.Action = scale.Attach
		change.Machine = g.newID()
	}
	g.changeScaledHost(group.Key(), change)
}

func (g *logGenerator) changeScaledHost(group scale.Key, change scale.Change) {
	g.propose(&ChangeScaledHosts{Group: group, Changes: []scale.Change{change}})
}

func (g *logGenerator) advanceHost(v *View) {
	group := oneOf(g, ScalingOf(v).Groups()...)
	if group == nil {
		return
	}
	h := oneOf(g, ScalingOf(v).Hosts(group.Key())...)
	switch {
	case h == nil:
	case h.State == scale.Starting && !g.oneIn(4):
		g.bootHost(group, h)
	case h.State == scale.Stopping:
		g.changeScaledHost(h.Group, h.Change(scale.Forget, ""))
	case h.State == scale.Draining && len(h.Agents) > 0 && g.oneIn(4):
		g.propose(&AgentSilent{ID: h.Agents[0]})
		g.changeScaledHost(h.Group, h.Change(scale.Lose, "its agent does not respond"))
	case g.oneIn(3):
		g.changeScaledHost(h.Group, h.Change(oneOf(g, scale.Delay, scale.Resume, scale.Reinstate), "the demand has changed"))
	default:
		change := h.Change(oneOf(g, scale.Drain, scale.Stop, scale.Recover, scale.EndStart), "it is idle")
		change.Failed = g.oneIn(3)
		change.Cause = oneOf(g, "", scale.AboveMaximum)
		g.changeScaledHost(h.Group, change)
	}
}

// bootHost registers a host's agent, whose size and capabilities differ from those of the group's other hosts.
func (g *logGenerator) bootHost(group *scale.Group, h *scale.Host) {
	id := g.newID()
	agent := agentOf(ci.AgentID(id), 1+g.IntN(4))
	agent.Capacity = ci.Resources{MilliCPU: oneOf[int64](g, 2000, 8000), Memory: oneOf[int64](g, 4<<30, 16<<30)}
	agent.Capabilities = []ci.Capability{"secrets", oneOf(g, "sources", ci.CapPrivateEngine)}
	if group.ASG != "" {
		agent.Tags = map[string]string{scale.TagInstance: oneOf(g, h.Machine, id)}
		g.propose(&RegisterAgent{Agent: agent})
		g.changeScaledHost(h.Group, scale.Change{Action: scale.Attach, Host: h.ID, From: h.State, Machine: id})
		return
	}
	g.changeScaledHost(h.Group, scale.Change{Action: scale.BeginStart, Host: h.ID, From: h.State, Token: ci.TokenID(id), TokenHash: id})
	g.propose(&AdmitNode{Node: ci.Node{ID: id, Role: ci.NodeAgent, Key: id}, Hash: id})
	g.propose(&RegisterAgent{Agent: agent})
}

func (g *logGenerator) changeHealth(v *View) {
	a := oneOf(g, v.Agents()...)
	g.propose(oneOf[Op](g,
		&WithdrawAgent{ID: a.ID, Withdrawal: ci.Withdrawal{Reason: ci.ReasonCheckout, Interval: time.Minute}},
		&PostponeAgentCheck{ID: a.ID, Interval: time.Hour, Detail: "no route"},
		&AgentRefuses{ID: a.ID, Incarnation: a.Incarnation, Why: "its disk hangs", Failing: g.oneIn(2), Stopping: g.oneIn(4)},
	))
	if g.oneIn(4) {
		g.propose(&DrainAgent{ID: a.ID, Note: "new disk", Deadline: time.Hour, MoveData: g.oneIn(2)})
		g.propose(&DrainAgent{ID: a.ID, Stop: g.oneIn(2), Amend: true})
		g.propose(&ResumeAgent{ID: a.ID})
	}
	other := oneOf(g, v.Agents()...)
	g.propose(&ReadmitAgent{ID: other.ID, Why: "it passed a check"})
	g.propose(&AgentRefuses{ID: other.ID, Incarnation: other.Incarnation})
}
