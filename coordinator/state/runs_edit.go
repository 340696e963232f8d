package state

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// edit is a copy-on-write change to a run. Published views share the stored row, so it copies the run immediately,
// and each step or attempt on first access. Nothing is stored until save.
type edit struct {
	x   *tx
	old *ci.Run // as stored; nil for a new run
	run *ci.Run
}

// edit begins a change of a stored run.
func (x *tx) edit(r *ci.Run) *edit {
	c := *r
	c.Steps = slices.Clone(r.Steps)
	return &edit{x: x, old: r, run: &c}
}

// step returns a writable copy of step i.
func (e *edit) step(i int) *ci.StepRun {
	if e.old == nil || e.run.Steps[i] != e.old.Steps[i] {
		return e.run.Steps[i]
	}
	c := *e.run.Steps[i]
	c.Attempts = slices.Clone(c.Attempts)
	e.run.Steps[i] = &c
	return &c
}

// attempt returns a writable copy of attempt j of step i.
func (e *edit) attempt(i, j int) *ci.Attempt {
	s := e.step(i)
	if e.old == nil || j >= len(e.old.Steps[i].Attempts) || s.Attempts[j] != e.old.Steps[i].Attempts[j] {
		return s.Attempts[j]
	}
	c := *s.Attempts[j]
	s.Attempts[j] = &c
	return &c
}

// save stores the edited run; see putRun.
func (e *edit) save() {
	e.run.Index = e.x.index
	e.x.putRun(e.old, e.run)
}

// putRun stores r in place of old, which is nil for a new or unarchived run. It updates agent load and tenant usage,
// and marks the changes for watchers. It also applies the side effects in the same entry: concurrency groups, commit
// statuses, promotions, notifications and badges.
func (x *tx) putRun(old, r *ci.Run) {
	x.enterGroup(old, r)
	if r.State.Terminal() {
		r.Locks = nil
	}
	x.t.runs.put(r.ID, r)
	x.changes.runs[r.ID] = struct{}{}
	if d := x.t.accountRun(old, r); d.waiting != 0 {
		x.changes.tenants[r.Tenant] = struct{}{}
	}
	for i, s := range r.Steps {
		if old != nil && old.Steps[i] == s {
			continue
		}
		for j, a := range s.Attempts {
			if old != nil && j < len(old.Steps[i].Attempts) && old.Steps[i].Attempts[j] == a {
				continue
			}
			if a.Agent != "" {
				x.changes.agents[a.Agent] = struct{}{}
			}
		}
	}
	if r.Debug != nil {
		return // a debug run has no side effects
	}
	x.triggeredRunChanged(old, r)
	x.deliveryRunChanged(old, r)
	x.queueNotifications(old, r)
	x.updateBadge(old, r)
	x.releaseGroup(old, r)
	x.releaseLocks(old, r)
}

// accountRun updates agent load and tenant usage when r replaces old, and returns the change in the tenant's usage.
func (t *tables) accountRun(old, r *ci.Run) share {
	d := share{waiting: waitingDelta(old, r)}
	if old == nil {
		d.bytes = t.weight(r)
	}
	for i, s := range r.Steps {
		if old != nil {
			if old.Steps[i] == s {
				continue
			}
			t.reserve(old.Steps[i], -1)
			d.hold(old.Steps[i], -1)
			d.bytes += stepWeight(s) - stepWeight(old.Steps[i])
		}
		t.reserve(s, 1)
		d.hold(s, 1)
	}
	t.addShare(r.Tenant, d)
	return d
}

// addShare adds d to a tenant's usage.
func (t *tables) addShare(id ci.TenantID, d share) {
	if d == (share{}) {
		return
	}
	t.runBytes += d.bytes
	s, _ := t.shares.get(id)
	t.shares.put(id, share{s.waiting + d.waiting, s.bytes + d.bytes, ci.Quota{
		Running: s.held.Running + d.held.Running, MilliCPU: s.held.MilliCPU + d.held.MilliCPU, Memory: s.held.Memory + d.held.Memory,
	}})
}

// hold adds what a step's attempts count towards their tenant's quota, or subtracts it.
func (d *share) hold(s *ci.StepRun, sign int) {
	for _, a := range s.Attempts {
		if held(a) {
			d.held.Running += sign
			d.held.MilliCPU += int64(sign) * a.Resources.MilliCPU
			d.held.Memory += int64(sign) * a.Resources.Memory
		}
	}
}

// reserve adds the reservations of a step's attempts to their agents' load, or subtracts them if sign is -1.
func (t *tables) reserve(s *ci.StepRun, sign int) {
	for _, a := range s.Attempts {
		if !reserving(a) {
			continue
		}
		l, _ := t.load.get(a.Agent)
		l.Slots += sign
		if sign > 0 {
			l.Resources = l.Resources.Add(a.Resources)
		} else {
			l.Resources = l.Resources.Sub(a.Resources)
		}
		t.load.put(a.Agent, l)
	}
}

// reserving reports whether an attempt holds slots, cpu and memory: from its
// assignment until its process has exited. An upload needs none of them.
func reserving(a *ci.Attempt) bool { return held(a) && a.Outcome == 0 }

// waitingSteps counts the steps of a run that count against its tenant's quota.
func waitingSteps(r *ci.Run) int {
	if r == nil || r.State.Terminal() {
		return 0
	}
	n := 0
	for _, s := range r.Steps {
		if waits(s.State) {
			n++
		}
	}
	return n
}

// waitingDelta returns the change in waitingSteps from old to r. It skips unchanged steps, which are most of a large
// run.
func waitingDelta(old, r *ci.Run) int {
	if old == nil || old.State.Terminal() || r.State.Terminal() {
		return waitingSteps(r) - waitingSteps(old)
	}
	n := 0
	for i, s := range r.Steps {
		before := old.Steps[i]
		if before == s || waits(before.State) == waits(s.State) {
			continue
		}
		if waits(s.State) {
			n++
		} else {
			n--
		}
	}
	return n
}

func waits(s ci.StepState) bool {
	return s == ci.StepPending || s == ci.StepBlocked || s == ci.StepQueued
}
