package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[WithdrawAgent](6)
	addOp[PostponeAgentCheck](6)
	addOp[ReadmitAgent](6)
}

// WithdrawAgent keeps new work from a host that has been blamed repeatedly. It is refused if
// more than half of the pool would then be withdrawn. The op sets the times of the withdrawal.
type WithdrawAgent struct {
	ID         ci.AgentID
	Withdrawal ci.Withdrawal
}

// PostponeAgentCheck records that a withdrawn host has failed a check.
type PostponeAgentCheck struct {
	ID       ci.AgentID
	Interval time.Duration // until the next check
	Detail   string        // empty keeps the previous one
}

// ReadmitAgent ends a withdrawal.
type ReadmitAgent struct {
	ID  ci.AgentID
	Why string
}

// Name returns "agent.withdraw".
func (*WithdrawAgent) Name() string { return "agent.withdraw" }

// Name returns "agent.check_failed".
func (*PostponeAgentCheck) Name() string { return "agent.check_failed" }

// Name returns "agent.readmit".
func (*ReadmitAgent) Name() string { return "agent.readmit" }

func (o *WithdrawAgent) apply(x *tx) error {
	old, ok := x.t.agents.get(o.ID)
	if !ok {
		return ci.Errorf(ci.NotFound, "there is no agent %s", o.ID)
	}
	if old.Withdrawal != nil {
		return nil
	}
	if old.State != ci.AgentReady {
		return ci.Errorf(ci.Conflict, "cannot withdraw agent %s: it is %s", old.Name, old.State)
	}
	if x.view().WithdrawalsLeft(old.Pool) < 1 {
		return ci.Errorf(ci.Conflict, "cannot withdraw agent %s: at most half of a pool is withdrawn", old.Name)
	}
	w := o.Withdrawal
	w.Since = x.stamp.Wall
	x.scheduleCheck(old, w, w.Interval, w.Detail)
	x.changes.agents[old.ID] = struct{}{}
	x.record(ci.AuditEntry{Tenant: old.Tenant, Reason: w.Cause(), After: old.Name + " is withdrawn"}, true)
	return nil
}

func (o *PostponeAgentCheck) apply(x *tx) error {
	old, ok := x.t.agents.get(o.ID)
	if !ok || old.Withdrawal == nil {
		return nil
	}
	x.scheduleCheck(old, *old.Withdrawal, o.Interval, o.Detail)
	return nil
}

// scheduleCheck stores the agent with the withdrawal w and the time of its next check.
func (x *tx) scheduleCheck(old *ci.Agent, w ci.Withdrawal, interval time.Duration, detail string) {
	w.Interval = min(max(interval, 0), 24*time.Hour)
	w.NextCheck = x.stamp.Cluster.Add(w.Interval)
	w.NextCheckAt = x.stamp.Wall.Add(w.Interval)
	if detail != "" {
		w.Detail = ci.Cut(detail, MaxRefusal)
	}
	a := *old
	a.Withdrawal = &w
	x.t.agents.put(a.ID, &a)
}

func (o *ReadmitAgent) apply(x *tx) error {
	old, ok := x.t.agents.get(o.ID)
	if !ok || old.Withdrawal == nil {
		return nil
	}
	a := *old
	a.Withdrawal = nil
	x.putDrainChange(&a)
	x.record(ci.AuditEntry{Tenant: a.Tenant, Reason: o.Why, Before: a.Name + " is withdrawn", After: drainText(&a)}, true)
	return nil
}

// WithdrawalsLeft returns how many more hosts of a pool may be withdrawn. It is negative if more
// than half are withdrawn, because others have left. Only hosts that would otherwise take work count.
func (v *View) WithdrawalsLeft(pool string) int {
	hosts := 0
	withdrawn := 0
	for _, a := range v.Agents() {
		if a.Pool != pool || a.State != ci.AgentReady || a.Failing {
			continue
		}
		hosts++
		if a.Withdrawal != nil {
			withdrawn++
		}
	}
	return hosts/2 - withdrawn
}
