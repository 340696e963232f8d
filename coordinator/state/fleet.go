package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func (o *InitCluster) apply(x *tx) error {
	c := x.t.meta.Cluster
	if c.ID == o.ID && c.ID != "" {
		return nil
	}
	if c.ID != "" {
		return ci.Errorf(ci.Conflict, "cannot set the cluster ID to %s: it is already %s", o.ID, c.ID)
	}
	if err := checkID("cluster", o.ID); err != nil {
		return err
	}
	x.t.meta.Cluster = Cluster{ID: o.ID, Seed: slices.Clone(o.Seed), Epoch: 1}
	x.changes.all = true
	return nil
}

func (*Tick) apply(*tx) error { return nil }

func (o *CreateTenant) apply(x *tx) error {
	t := o.Tenant
	if err := checkID("tenant", string(t.ID)); err != nil {
		return err
	}
	if err := x.view().checkNotDeleted(t.ID); err != nil {
		return err
	}
	if t.MaxQueued < 0 {
		return ci.FieldErrorf(ci.Invalid, "max_queued", "cannot set the quota of tenant %s to %d: it must be 0 or more", t.ID, t.MaxQueued)
	}
	t.Grants = slices.Clone(t.Grants)
	t.CreatedAt = x.stamp.Wall
	if old, ok := x.t.tenants.get(t.ID); ok {
		if o.New {
			return sameTenant(old, &t)
		}
		t.CreatedAt = old.CreatedAt
	}
	x.t.tenants.put(t.ID, &t)
	x.changes.tenants[t.ID] = struct{}{}
	x.record(ci.AuditEntry{Tenant: t.ID}, false)
	return nil
}

// sameTenant returns a ci.Conflict unless t repeats the creation of old.
func sameTenant(old, t *ci.Tenant) error {
	if slices.Equal(old.Grants, t.Grants) && old.MaxQueued == t.MaxQueued && old.Restricted == t.Restricted {
		return nil
	}
	return ci.FieldErrorf(ci.Conflict, "tenant", "there is a tenant %s already; change it with `slipway tenant quota`, `slipway tenant grant` or `slipway tenant revoke`", t.ID)
}

func (o *CreateToken) apply(x *tx) error {
	t := o.Token
	if err := checkID("token", string(t.ID)); err != nil {
		return err
	}
	if err := checkID("token", t.Hash); err != nil {
		return err
	}
	if old, ok := x.t.tokens.get(t.ID); ok {
		if old.Hash == t.Hash && old.User == t.User && old.Role == t.Role && old.Tenant == t.Tenant {
			return nil
		}
		return ci.Errorf(ci.Conflict, "token %s already exists", t.ID)
	}
	if err := cmp.Or(x.t.checkOwner(t.Owner), x.view().checkNotDeleted(t.Tenant)); err != nil {
		return err
	}
	if o.TTL < 0 {
		return ci.FieldErrorf(ci.Invalid, "ttl_seconds", "cannot create a token that lasts %s: it must last longer", o.TTL)
	}
	t.CreatedBy, t.CreatedAt, t.Expires, t.ExpiresAt = x.actor, x.stamp.Wall, 0, time.Time{}
	if o.TTL > 0 {
		t.Expires, t.ExpiresAt = x.stamp.Cluster.Add(o.TTL), x.stamp.Wall.Add(o.TTL)
	}
	x.t.tokens.put(t.ID, &t)
	x.record(ci.AuditEntry{Tenant: t.Tenant, After: string(t.ID) + " of " + t.User + " as " + string(t.Role)}, false)
	return nil
}

func (o *RevokeToken) apply(x *tx) error {
	t, ok := x.t.tokens.get(o.ID)
	if !ok {
		return nil
	}
	x.t.tokens.delete(o.ID)
	x.record(ci.AuditEntry{Tenant: t.Tenant, Before: string(t.ID) + " of " + t.User + " as " + string(t.Role)}, false)
	return nil
}

func (o *RegisterAgent) apply(x *tx) error {
	a := o.Agent
	if err := checkID("agent", string(a.ID)); err != nil {
		return err
	}
	if err := x.checkScaled(&a); err != nil {
		return err
	}
	if err := x.checkNameFree(&a); err != nil {
		return err
	}
	if err := x.assignPool(&a); err != nil {
		return err
	}
	a.JoinedAt, a.Incarnation, a.Refuses, a.Drain = x.stamp.Wall, 1, "", nil
	rebooted := false
	if old, ok := x.t.agents.get(a.ID); ok {
		a.JoinedAt, a.Incarnation = old.JoinedAt, old.Incarnation+1
		if a.Instance != "" && a.Instance == old.Instance {
			a.Incarnation = old.Incarnation // the same process is retrying after a lost response
		}
		a.Drain, a.Refuses = old.Drain, old.Refuses
		a.Withdrawal = old.Withdrawal
		a.Failing = old.Failing
		if o.Started && a.Drain != nil && a.Drain.Stop {
			a.Drain = nil // restarting a stopped agent puts it back into service
		}
		rebooted = old.BootID != a.BootID
	}
	a.State = a.Awake()
	x.registerScaled(&a)
	x.putAgent(&a)
	if rebooted {
		x.loseAll(a.ID, ci.ReasonAgentLost, "the agent's host was restarted")
	}
	return nil
}

// putAgent stores a, and sets its last-seen time to now.
func (x *tx) putAgent(a *ci.Agent) {
	a.SeenAt, a.Seen = x.stamp.Wall, x.stamp.Cluster
	x.t.agents.put(a.ID, a)
	x.changes.agents[a.ID] = struct{}{}
}

// loseAll marks all attempts of an agent as lost.
func (x *tx) loseAll(id ci.AgentID, reason ci.Reason, message string) {
	for _, ref := range (&View{t: *x.t}).AttemptsOf(id) {
		r, i, j, err := x.attempt(ref.Run, ref.Step, ref.Attempt)
		if err != nil {
			panic(err) // the index is inconsistent with the table
		}
		e := x.edit(r)
		e.lose(i, j, reason, message)
		e.save()
	}
}

func (o *CheckpointAgents) apply(x *tx) error {
	for _, s := range o.Seen {
		old, ok := x.t.agents.get(s.ID)
		if !ok {
			continue
		}
		a := *old
		// Watchers are not notified of this. A new leader's wall clock may be behind, so the log's order decides
		// which time is the latest.
		a.SeenAt, a.Seen = s.Wall, x.stamp.Cluster
		x.t.agents.put(a.ID, &a)
	}
	return nil
}

func (o *AgentSilent) apply(x *tx) error {
	old, ok := x.t.agents.get(o.ID)
	if !ok {
		return ci.Errorf(ci.NotFound, "there is no agent %s", o.ID)
	}
	if old.State == ci.AgentSilent || old.State == ci.AgentGone {
		return nil
	}
	a := *old
	a.State = ci.AgentSilent
	if heard := min(o.Heard, x.stamp.Cluster); heard > a.Seen {
		a.Seen, a.SeenAt = heard, x.stamp.Wall.Add(-x.stamp.Cluster.Sub(heard))
	}
	x.t.agents.put(a.ID, &a)
	x.changes.agents[a.ID] = struct{}{}
	return nil
}

func (o *AgentHeard) apply(x *tx) error {
	old, ok := x.t.agents.get(o.ID)
	if !ok {
		return ci.Errorf(ci.NotFound, "there is no agent %s", o.ID)
	}
	if old.State != ci.AgentSilent {
		return nil
	}
	a := *old
	a.State = a.Awake()
	x.putAgent(&a)
	return nil
}
