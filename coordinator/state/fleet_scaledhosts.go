package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[ChangeScaledHosts](6) }

// evidenceLevel is the log level from which a group remembers its recent hosts, and a host must prove itself.
const evidenceLevel = 7

// causeLevel is the log level from which a host stores its scale.Cause.
const causeLevel = 8

func (x *tx) keepsEvidence() bool { return x.t.level.Level >= evidenceLevel }

// ChangeScaledHosts applies the scaler's changes to one group. It skips each change that is out of date or
// unsafe, so no proposer can exceed the maximum or stop a host that has work.
type ChangeScaledHosts struct {
	Group   scale.Key
	Changes []scale.Change
}

// Name returns "pool.hosts".
func (*ChangeScaledHosts) Name() string { return "pool.hosts" }

// groupEdit changes a copy of a group, and its hosts. save stores the copy.
type groupEdit struct {
	*tx
	group scale.Group
}

func (x *tx) editGroup(key scale.Key) *groupEdit {
	return &groupEdit{tx: x, group: *ScalingOf(x.view()).Group(key)}
}

func (e *groupEdit) save() { e.putScaleGroup(&e.group) }

func (o *ChangeScaledHosts) apply(x *tx) error {
	s := ScalingOf(x.view())
	if s.Group(o.Group) == nil {
		return ci.Errorf(ci.Conflict, "there is no group %s", o.Group)
	}
	for _, c := range o.Changes {
		err := cmp.Or(checkID("host", c.Host), checkID("machine", cmp.Or(c.Machine, c.Host)))
		if c.Action == scale.BeginStart {
			err = cmp.Or(err, checkID("token", string(c.Token)), checkID("token", c.TokenHash))
		}
		if err != nil {
			return err
		}
	}
	e := x.editGroup(o.Group)
	allowed := e.group.Limit() - len(s.Hosts(o.Group))
	var requests []scale.Change
	for _, c := range o.Changes {
		c.Reason = ci.Cut(c.Reason, scale.MaxText)
		h := s.Host(c.Host)
		isNew := h == nil && c.From == ""
		switch {
		case isNew && c.Action == scale.Request && allowed > 0:
			e.putHost(e.newHost(c))
			requests = append(requests, c)
			allowed--
		case isNew && c.Action == scale.Attach:
			e.attach(e.newHost(c), c.Machine)
			allowed--
		case h != nil && h.Group == o.Group:
			e.change(*h, c)
		}
	}
	if len(requests) > 0 {
		e.announce("pool.start_hosts", "Start "+scale.Plural(len(requests), "host"), requests[0])
	}
	e.save()
	return nil
}

func (e *groupEdit) newHost(c scale.Change) scale.Host {
	h := scale.Host{
		ID: c.Host, Group: e.group.Key(), State: scale.Starting, Since: e.stamp.Wall, Reason: c.Reason,
		Adopted: c.Action == scale.Attach, Generation: e.group.Generation, Round: e.group.Round,
	}
	if e.keepsEvidence() {
		h.RequestRound = h.Round
	}
	if !e.group.NamesMachines() {
		h.Machine = h.ID
	}
	return h
}

func (e *groupEdit) change(h scale.Host, c scale.Change) {
	if c.Action == scale.EndStart { // the agent may have joined before the call ended
		h.Returned = min(h.Returned+1, len(h.Tokens))
		h.Shortage = ""
		e.putHost(h)
		return
	}
	if h.State != c.From {
		return
	}
	switch {
	case c.Action == scale.Attach && h.State == scale.Starting && h.Machine == "":
		e.attach(h, c.Machine)
	case c.Action == scale.BeginStart && h.State == scale.Starting && len(h.Agents) == 0:
		e.addToken(h, c)
	case c.Action == scale.Drain && h.Active():
		e.judge(h, c)
		e.announce("pool.drain_host", "Drain "+cmp.Or(h.Machine, h.ID), c)
		e.drain(h, c)
	case c.Action == scale.Stop && h.State != scale.Stopping && ScalingOf(e.view()).Occupant(&h) == "":
		e.judge(h, c)
		e.announce("pool.stop_host", "Stop "+cmp.Or(h.Machine, h.ID), c)
		e.stop(h, c)
	case c.Action == scale.Forget && h.State == scale.Stopping:
		e.t.scaledHosts.delete(h.ID)
	case c.Action == scale.Recover && h.Unproven:
		e.prove(h)
	case c.Action == scale.Recover:
		e.judge(h, c)
	case !e.keepsEvidence():
	case c.Action == scale.Resume && h.Round == e.group.Round:
		e.group.Paused = false
		e.group.Failure = ""
	case c.Action == scale.Delay && h.Awaited():
		h.Shortage = c.Reason
		e.putHost(h)
	case c.Action == scale.Lose && h.State == scale.Draining && e.mayLose(&h):
		e.judge(h, c)
		e.announce("pool.stop_host", "Give up "+h.Machine, c)
		e.stop(h, c)
	case c.Action == scale.Reinstate && h.State == scale.Draining && !h.Has(scale.Used) && len(h.Agents) > 0:
		e.announce("pool.resume_host", "Resume "+h.Machine, c)
		e.reinstate(h)
	}
}

func (e *groupEdit) mayLose(h *scale.Host) bool {
	connected := slices.ContainsFunc(h.Agents, func(id ci.AgentID) bool {
		a := e.view().Agent(id)
		return a != nil && !a.Away()
	})
	return !connected && !ScalingOf(e.view()).HasVolume(h)
}

// attach gives a host its machine, and the agents that have already registered from it.
func (e *groupEdit) attach(h scale.Host, machine string) {
	s := ScalingOf(e.view())
	if machine == "" || s.HostAt(machine) != nil {
		return
	}
	h.Machine = machine
	h.Shortage = ""
	e.putHost(h)
	for _, old := range s.v.Agents() {
		if old.State != ci.AgentGone && s.HostOf(old.ID) == nil && s.claimedBy(old) == s.Host(h.ID) {
			a := *old
			e.join(*s.Host(h.ID), &a)
			e.putDrainChange(&a)
		}
	}
}

func (e *groupEdit) addToken(h scale.Host, c scale.Change) {
	if e.view().JoinToken(c.Token) != nil {
		return
	}
	ttl := e.group.JoinTimeout
	e.t.joins.put(c.Token, &ci.JoinToken{
		ID: c.Token, Hash: c.TokenHash, Role: ci.NodeAgent, Uses: 1, Left: 1, Pool: e.group.Pool, Note: "for host " + h.ID,
		CreatedBy: e.actor, CreatedAt: e.stamp.Wall, Expires: e.stamp.Cluster.Add(ttl), ExpiresAt: e.stamp.Wall.Add(ttl),
	})
	h.Tokens = append(slices.Clone(h.Tokens), c.Token)
	e.putHost(h)
}

// join binds an agent to a host, and gives it the group's shape. The caller stores the agent.
func (e *groupEdit) join(h scale.Host, a *ci.Agent) {
	g := &e.group
	current := h.Generation == g.Generation
	if e.keepsEvidence() && h.State == scale.Starting && current {
		g.Learn(a, e.stamp.Wall.Sub(h.Since), e.stamp.Cluster)
	}
	g.Apply(a)
	if !slices.Contains(h.Agents, a.ID) {
		h.Agents = append(slices.Clone(h.Agents), a.ID)
	}
	if h.State == scale.Starting {
		e.enter(&h, scale.Ready, scale.Change{})
		h.Round = g.Round
		if e.keepsEvidence() {
			h.Unproven = true
			h.Joined = e.stamp.Cluster
		}
		// After repeated failures a join is not enough, because the hosts may fail after it.
		g.Paused = g.Paused && h.Unproven && g.Failures > 1
	}
	switch {
	case h.State != scale.Ready: // a step that has run on a single-use host may control its agent
	case e.keepsEvidence():
		g.Revise(&h, a, false)
	case current:
		g.Profile = g.Profile.With(a, e.stamp.Cluster)
	}
	e.putHost(h)
}

// judge updates the group's failures with the outcome of one host.
func (e *groupEdit) judge(h scale.Host, c scale.Change) {
	g := &e.group
	isNews := h.Round == g.Round || g.Failures == 0
	if e.keepsEvidence() {
		isNews = h.RequestRound == g.Round || !g.Paused
	}
	switch {
	case c.Failed && isNews:
		g.Round++
		g.Failures++
		g.Failure = fmt.Sprintf("host %s: %s", cmp.Or(h.Machine, h.ID), c.Reason)
		g.Paused = true
		if !e.keepsEvidence() {
			g.Profile = nil
		}
	case !c.Failed && h.State == scale.Ready:
		e.credit(h)
	}
}

// credit clears the failures that came before a working host joined.
func (e *groupEdit) credit(h scale.Host) {
	g := &e.group
	if h.Round != g.Round {
		return
	}
	g.Failures = 0
	g.Failure = ""
	g.Paused = g.Paused && !e.keepsEvidence()
}

func (e *groupEdit) prove(h scale.Host) {
	h.Unproven = false
	e.putHost(h)
	e.credit(h)
}

// revise records what a host offers as it leaves service. Until then, the scheduler reads its agent.
func (e *groupEdit) revise(h scale.Host) {
	if h.State != scale.Ready {
		return
	}
	v := e.view()
	settled := e.stamp.Cluster.Sub(h.Joined) >= scale.SettleTime
	expectsProxy := settled && len(v.EnvironmentsOf(e.group.Pool)) > 0
	for _, id := range h.Agents {
		a := v.Agent(id)
		if a != nil {
			e.group.Revise(&h, a, expectsProxy && v.Host(id) == nil)
		}
	}
}

func (e *groupEdit) drain(h scale.Host, c scale.Change) {
	e.enter(&h, scale.Draining, c)
	e.putHost(h)
	for _, id := range h.Agents {
		old := e.view().Agent(id)
		if old != nil && old.Drain == nil {
			a := *old
			a.Drain = &ci.Drain{By: ci.System, Note: h.Reason, Since: e.stamp.Wall}
			e.putDrainChange(&a)
		}
	}
}

// reinstate cancels the scaler's drain of a host. A user's drain stays.
func (e *groupEdit) reinstate(h scale.Host) {
	for _, id := range h.Agents {
		old := e.view().Agent(id)
		if old != nil && old.Drain != nil && old.Drain.By == ci.System && old.Drain.Note == h.Reason {
			a := *old
			a.Drain = nil
			e.putDrainChange(&a)
		}
	}
	e.enter(&h, scale.Ready, scale.Change{})
	e.putHost(h)
}

// stop revokes all that lets a host take part in the cluster.
func (e *groupEdit) stop(h scale.Host, c scale.Change) {
	e.enter(&h, scale.Stopping, c)
	e.putHost(h)
	for _, token := range h.Tokens {
		e.t.joins.delete(token)
	}
	for _, id := range h.Agents {
		e.removeAgent(id)
		n := *cmp.Or(e.view().Node(string(id)), &ci.Node{ID: string(id), Role: ci.NodeAgent})
		n.Removed = cmp.Or(n.Removed, &ci.Removal{By: ci.System, Note: h.Reason, At: e.stamp.Wall})
		n.Left = e.stamp.Cluster
		n.Scaled = true
		e.t.nodes.put(n.ID, &n)
		e.changes.nodes[n.ID] = struct{}{}
	}
}

// removeAgent deletes an agent. That of a lost host stays as gone until the engine has settled its attempts.
func (e *groupEdit) removeAgent(id ci.AgentID) {
	old := e.view().Agent(id)
	if old == nil || len(e.view().AttemptsOf(id)) == 0 {
		e.t.agents.delete(id)
		e.t.forgetLoad(id)
		return
	}
	gone := *old
	gone.State = ci.AgentGone
	e.t.agents.put(id, &gone)
}

func (e *groupEdit) enter(h *scale.Host, state scale.State, c scale.Change) {
	e.revise(*h)
	h.Shortage = ""
	h.State = state
	h.Since = e.stamp.Wall
	h.Reason = publicReason(c)
	if e.t.level.Level >= causeLevel {
		h.Cause = c.Cause
	}
}

// publicReason leaves out a failure's details, which can quote the driver. Tenants read it.
func publicReason(c scale.Change) string {
	if c.Failed {
		return "it has failed"
	}
	return c.Reason
}

func (e *groupEdit) putHost(h scale.Host) {
	e.t.scaledHosts.put(h.ID, &h)
	for _, id := range h.Agents {
		e.changes.agents[id] = struct{}{}
	}
}

// announce adds a change to the group's decisions and to the audit log.
func (e *groupEdit) announce(action, what string, c scale.Change) {
	e.noteDecision(&e.group, what+": "+c.Reason, c.Failed)
	e.record(ci.AuditEntry{
		Action: action, Tenant: e.t.pool(e.group.Pool).owner(), After: string(e.group.Key()) + ": " + what, Reason: publicReason(c),
	}, true)
}
