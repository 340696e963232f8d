package state

import "github.com/slipway-ci/slipway/shared/ci"

// An agent's state follows from two independent conditions:
//
//	           responding       no heartbeat for suspect_after
//	no drain   ready     <--->  silent
//	drain      draining  <--->  silent (the drain stays)

// MaxRefusal is the maximum stored length of a refusal or failure reason, in bytes.
const MaxRefusal = 512

func (o *DrainAgent) apply(x *tx) error {
	old, ok := x.t.agents.get(o.ID)
	if !ok {
		return ci.Errorf(ci.NotFound, "there is no agent %s", o.ID)
	}
	if o.Deadline < 0 {
		return ci.FieldErrorf(ci.Invalid, "deadline_seconds", "cannot drain agent %s within %s: the deadline must be 0 or more", old.Name, o.Deadline)
	}
	a := *old
	d := ci.Drain{By: x.actor, Note: o.Note, Since: x.stamp.Wall, Stop: o.Stop, MoveData: o.MoveData}
	if old.Drain != nil && !o.MoveData { // only a new request for moves begins it again, which retries those that failed
		d.Since = old.Drain.Since
	}
	if o.Deadline > 0 {
		d.Deadline, d.Until = x.stamp.Cluster.Add(o.Deadline), x.stamp.Wall.Add(o.Deadline)
	}
	if o.Amend && old.Drain != nil {
		inheritDrain(&d, old.Drain)
	}
	a.Drain = &d
	x.putDrainChange(&a)
	x.record(ci.AuditEntry{Tenant: a.Tenant, Reason: o.Note, Before: drainText(old), After: drainText(&a)}, false)
	return nil
}

// inheritDrain fills in what d omits from the drain that it replaces.
func inheritDrain(d, old *ci.Drain) {
	if d.Note == "" && old.Note != "" {
		d.Note = old.Note
		d.By = old.By
	}
	if d.Deadline == 0 {
		d.Deadline = old.Deadline
		d.Until = old.Until
	}
	if old.MoveData && !d.Stop { // a stopped agent cannot send its volumes
		d.MoveData = true
	}
}

func (o *ResumeAgent) apply(x *tx) error {
	old, ok := x.t.agents.get(o.ID)
	if !ok {
		return ci.Errorf(ci.NotFound, "there is no agent %s", o.ID)
	}
	if old.Drain == nil && old.Withdrawal == nil {
		return nil
	}
	a := *old
	a.Drain = nil
	a.Withdrawal = nil
	x.putDrainChange(&a)
	x.record(ci.AuditEntry{Tenant: a.Tenant, Before: drainText(old), After: drainText(&a)}, false)
	return nil
}

// putDrainChange stores an agent whose drain has changed.
func (x *tx) putDrainChange(a *ci.Agent) {
	if a.State == ci.AgentReady || a.State == ci.AgentDraining {
		a.State = a.Awake()
	}
	x.t.agents.put(a.ID, a)
	x.changes.agents[a.ID] = struct{}{}
}

func drainText(a *ci.Agent) string {
	switch {
	case a.Drain == nil && a.Withdrawal != nil:
		return a.Name + " is withdrawn"
	case a.Drain == nil:
		return a.Name + " takes steps"
	case a.Drain.Stop:
		return a.Name + " is to stop"
	case a.Drain.MoveData:
		return a.Name + " is drained, and its volumes move"
	default:
		return a.Name + " is drained"
	}
}

func (o *AgentRefuses) apply(x *tx) error {
	old, ok := x.t.agents.get(o.ID)
	if !ok {
		return ci.Errorf(ci.NotFound, "there is no agent %s", o.ID)
	}
	why := ci.Cut(o.Why, MaxRefusal)
	same := old.Refuses == why && old.Failing == o.Failing && old.Stopping == o.Stopping
	if old.Incarnation != o.Incarnation || same {
		return nil
	}
	a := *old
	a.Refuses = why
	a.Failing = o.Failing
	a.Stopping = o.Stopping
	x.t.agents.put(a.ID, &a)
	x.changes.agents[a.ID] = struct{}{}
	return nil
}
