package state

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A job's concurrency group has one holder and at most one waiting job, as on GitHub. A run
// lists its places in Run.Locks, and the index runsByGroup finds the runs of a group.

func init() {
	addOp[LockJob](4)
	addOp[UnlockJob](4)
}

// groupJob is the kind of member in runsByGroup for a run with a lock.
const groupJob = "job"

// LockJob enters a job into its concurrency group, in place of the job that waits there. Only the engine proposes it.
type LockJob struct {
	Run   ci.RunID
	Group string
	Scope string
	// Preempt also cancels the job that holds the group.
	Preempt bool
}

// UnlockJob removes a finished job from its concurrency group. Only the engine proposes it.
type UnlockJob struct {
	Run   ci.RunID
	Scope string
}

// Name returns "job.lock".
func (*LockJob) Name() string { return "job.lock" }

// Name returns "job.unlock".
func (*UnlockJob) Name() string { return "job.unlock" }

func (o *LockJob) apply(x *tx) error {
	r, err := x.run(o.Run)
	switch {
	case err != nil:
		return err
	case r.State.Terminal():
		return ci.Errorf(ci.Conflict, "cannot lock a job of run %s: the run has finished", r.ID)
	case o.Group == "" || strings.Contains(o.Group, sep):
		return ci.Errorf(ci.Invalid, "cannot lock a job of run %s: %q is not a concurrency group", r.ID, o.Group)
	case slices.ContainsFunc(r.Locks, func(l ci.JobLock) bool { return l.Scope == o.Scope }):
		return nil
	}
	if !r.ParallelTest() {
		x.moveLocks(r.Tenant, o.Group, ci.LockWaiting, ci.LockSuperseded)
	}
	if o.Preempt && !r.ParallelTest() {
		x.moveLocks(r.Tenant, o.Group, ci.LockHeld, ci.LockPreempted)
	}
	lock := ci.JobLock{Group: o.Group, Scope: o.Scope, State: ci.LockHeld}
	if x.t.lockHolder(r.Tenant, o.Group) != nil {
		lock.State = ci.LockWaiting
	}
	r, _ = x.t.runs.get(o.Run) // it may have another job in the group
	e := x.edit(r)
	e.run.Locks = append(slices.Clip(r.Locks), lock)
	e.save()
	return nil
}

func (o *UnlockJob) apply(x *tx) error {
	r, err := x.run(o.Run)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(r.Locks, func(l ci.JobLock) bool { return l.Scope == o.Scope }); i >= 0 {
		e := x.edit(r)
		e.run.Locks = slices.Concat(r.Locks[:i], r.Locks[i+1:])
		e.save()
	}
	return nil
}

func lockPrefix(tenant ci.TenantID, group string) string {
	return join(string(tenant), group, groupJob) + sep
}

// lockKeys indexes a run once for each group in which it has a lock.
func lockKeys(r *ci.Run, emit func(string)) {
	for i, l := range r.Locks {
		if !slices.ContainsFunc(r.Locks[:i], func(earlier ci.JobLock) bool { return earlier.Group == l.Group }) {
			emit(lockPrefix(r.Tenant, l.Group) + string(r.ID))
		}
	}
}

// lockedRuns returns the runs that have a lock of a group in one of the states.
func (t *tables) lockedRuns(tenant ci.TenantID, group string, states ...ci.JobLockState) (runs []*ci.Run) {
	prefix := lockPrefix(tenant, group)
	for _, key := range keysUnder(t.runs.indexes[runsByGroup], prefix) {
		r, _ := t.runs.get(ci.RunID(key[len(prefix):]))
		if slices.ContainsFunc(r.Locks, func(l ci.JobLock) bool { return l.Group == group && slices.Contains(states, l.State) }) {
			runs = append(runs, r)
		}
	}
	return runs
}

func (t *tables) lockHolder(tenant ci.TenantID, group string) *ci.Run {
	if runs := t.lockedRuns(tenant, group, ci.LockHeld, ci.LockPreempted); len(runs) > 0 {
		return runs[0]
	}
	return nil
}

// moveLocks changes the state of a group's locks. Several can wait beside a parallel test, and only the oldest gets the group.
func (x *tx) moveLocks(tenant ci.TenantID, group string, from, to ci.JobLockState) {
	for _, r := range x.t.lockedRuns(tenant, group, from) {
		if to != ci.LockHeld && r.ParallelTest() {
			continue
		}
		e := x.edit(r)
		e.run.Locks = slices.Clone(r.Locks)
		for i, l := range r.Locks {
			if l.Group == group && l.State == from {
				e.run.Locks[i].State = to
				if to == ci.LockHeld {
					e.save()
					return
				}
			}
		}
		e.save()
	}
}

// releaseLocks passes the groups that a run has just left to the jobs that wait for them.
func (x *tx) releaseLocks(old, r *ci.Run) {
	if old == nil || len(r.Locks) >= len(old.Locks) {
		return
	}
	for _, l := range old.Locks {
		if x.t.lockHolder(r.Tenant, l.Group) == nil {
			x.moveLocks(r.Tenant, l.Group, ci.LockWaiting, ci.LockHeld)
		}
	}
}

// LockHolder returns the run whose job holds a concurrency group, or nil.
func LockHolder(v *View, tenant ci.TenantID, group string) *ci.Run {
	return v.t.lockHolder(tenant, group)
}
