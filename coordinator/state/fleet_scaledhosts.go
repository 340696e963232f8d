package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/internal/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[ChangeScaledHosts](6) }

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
	if e.group.Command != "" {
		h.Machine = h.ID
	}
	return h
}

func (e *groupEdit) change(h scale.Host, c scale.Change) {
	if c.Action == scale.EndStart { // the agent may have joined before the call ended
		h.Returned = min(h.Returned+1, len(h.Tokens))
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
	case c.Action == scale.Recover:
		e.judge(h, c)
	}
}

// attach gives a host its machine, and the agents that have already registered from it.
func (e *groupEdit) attach(h scale.Host, machine string) {
	s := ScalingOf(e.view())
	if machine == "" || s.HostAt(machine) != nil {
		return
	}
	h.Machine = machine
	e.putHost(h)
	for _, old := range s.v.Agents() {
		if old.State != ci.AgentGone && s.HostOf(old.ID) == nil && s.claimedBy(old) == s.Host(h.ID) {
			a := *old
			e.join(*s.Host(h.ID), &a)
			e.wake(&a)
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
	g.Apply(a)
	if !slices.Contains(h.Agents, a.ID) {
		h.Agents = append(slices.Clone(h.Agents), a.ID)
	}
	if h.State == scale.Starting {
		e.enter(&h, scale.Ready, scale.Change{})
		h.Round = g.Round
		g.Paused = false
	}
	// A step that has run on a single-use host may control its agent.
	if h.State == scale.Ready && h.Generation == g.Generation {
		g.Profile = g.Profile.With(a, e.stamp.Cluster)
	}
	e.putHost(h)
}

// judge updates the group's failures with the outcome of one host.
func (e *groupEdit) judge(h scale.Host, c scale.Change) {
	g := &e.group
	switch {
	case c.Failed && (h.Round == g.Round || g.Failures == 0):
		g.Round++
		g.Failures++
		g.Failure = fmt.Sprintf("host %s: %s", cmp.Or(h.Machine, h.ID), c.Reason)
		g.Paused = true
		g.Profile = nil // it may describe only broken hosts
	case !c.Failed && h.State == scale.Ready && h.Round == g.Round:
		g.Failures = 0
		g.Failure = ""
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
			e.wake(&a)
		}
	}
}

// stop revokes all that lets a host take part in the cluster.
func (e *groupEdit) stop(h scale.Host, c scale.Change) {
	e.enter(&h, scale.Stopping, c)
	e.putHost(h)
	for _, token := range h.Tokens {
		e.t.joins.delete(token)
	}
	for _, id := range h.Agents {
		e.t.agents.delete(id)
		e.t.forgetLoad(id)
		n := *cmp.Or(e.view().Node(string(id)), &ci.Node{ID: string(id), Role: ci.NodeAgent})
		n.Removed = cmp.Or(n.Removed, &ci.Removal{By: ci.System, Note: h.Reason, At: e.stamp.Wall})
		n.Left = e.stamp.Cluster
		n.Scaled = true
		e.t.nodes.put(n.ID, &n)
		e.changes.nodes[n.ID] = struct{}{}
	}
}

func (e *groupEdit) enter(h *scale.Host, state scale.State, c scale.Change) {
	h.State = state
	h.Since = e.stamp.Wall
	h.Reason = publicReason(c)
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
