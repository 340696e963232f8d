package state

import (
	"cmp"
	"maps"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A restore into the same cluster must not repeat what a run has done since the snapshot, or do what users have
// forbidden since. The present state therefore decides about each run that is unfinished in the snapshot:
//
//	unchanged           continues
//	finished            keeps its present record
//	archived            stays archived
//	changed otherwise   keeps its present record and is canceled, as it may depend on rows that the restore drops
//	unknown or older    is canceled without its finally steps, which may have run

// restoreRuns returns the commands that make a snapshot's runs safe to follow v, and the number of attempts that they
// mark lost.
func (v *View) restoreRuns(snapshot *View, by ci.Actor) (commands []Command, lost int) {
	keep := &keepRuns{from: v}
	commands = []Command{{Actor: ci.System, Op: keep}}
	note := "the state was restored from a snapshot by " + by.Name
	sameCluster := snapshot.t.sameCluster(v)
	for _, r := range rowsOf(snapshot.t.runs) {
		current := v.Run(r.ID)
		unchanged := current != nil && current.Index == r.Index
		var cancel *ci.CancelRequest
		switch {
		case !sameCluster || r.State.Terminal() || unchanged:
		case current == nil && SummariesOf(v).Get(r.Tenant, r.ID) != nil:
			keep.outdated = append(keep.outdated, r)
			continue
		case current == nil || current.Index < r.Index:
			cancel = &ci.CancelRequest{By: by, Reason: ci.ReasonCanceledUser, Note: note + ", and this run's steps may have executed since", Hard: true}
		default:
			keep.outdated = append(keep.outdated, r)
			r = current
			cancel = cmp.Or(r.Cancel, &ci.CancelRequest{By: by, Reason: ci.ReasonCanceledUser, Note: note + "; retry this run to continue it"})
		}
		losses := loseHeldAttempts(r, note+": what has become of this attempt since is not known")
		lost += len(losses)
		commands = append(commands, losses...)
		if cancel != nil && !r.State.Terminal() {
			commands = append(commands, cancelRestored(r, cancel)...)
		}
	}
	return commands, lost
}

func loseHeldAttempts(r *ci.Run, message string) (commands []Command) {
	for _, s := range r.Steps {
		for _, a := range s.Attempts {
			if held(a) {
				lose := &LoseAttempt{Run: r.ID, Step: s.ID, Attempt: a.ID, Fence: a.Fence, Reason: ci.ReasonAgentLost, Message: message}
				commands = append(commands, Command{Actor: ci.System, Op: lose})
			}
		}
	}
	return commands
}

// cancelRestored also ends the queued attempts, which the scheduler could assign before the engine sees the cancellation.
func cancelRestored(r *ci.Run, c *ci.CancelRequest) []Command {
	commands := []Command{{Actor: c.By, Op: &CancelRun{Run: r.ID, Reason: c.Reason, Note: c.Note, Hard: c.Hard}}}
	for i, s := range r.Steps {
		a := s.Last()
		cleansUp := r.Workflow.Steps[i].Finally && !c.Hard
		if a != nil && a.State == ci.AttemptQueued && !cleansUp {
			cancel := &WantAttempt{Run: r.ID, Step: s.ID, Attempt: a.ID, Want: ci.WantCancel, Reason: c.Reason}
			commands = append(commands, Command{Actor: ci.System, Op: cancel})
		}
	}
	return commands
}

// keepRuns replaces runs of a snapshot by their present records. Like rebased, it never enters the log.
type keepRuns struct {
	outdated []*ci.Run
	from     *View
}

// Name returns "cluster.restore".
func (*keepRuns) Name() string { return "cluster.restore" }

// apply bypasses putRun, which would repeat the notifications, triggers and promotions of a finished run.
func (o *keepRuns) apply(x *tx) error {
	for _, saved := range o.outdated {
		x.releaseUsage(saved)
		current := o.from.Run(saved.ID)
		if current == nil {
			x.keepArchived(SummariesOf(o.from).Get(saved.Tenant, saved.ID))
			continue
		}
		x.keepRun(current, o.from)
		x.updateBadge(saved, current)
	}
	// A concurrency group or lock may have passed to a run that the restore drops.
	for _, saved := range o.outdated {
		gone := &ci.Run{Tenant: saved.Tenant, Group: saved.Group}
		x.releaseGroup(saved, gone)
		x.releaseLocks(saved, gone)
		x.releaseLocks(o.from.Run(saved.ID), gone)
	}
	return nil
}

// releaseUsage subtracts a run from its agents' load, its tenant's usage and its workflow's count.
func (x *tx) releaseUsage(r *ci.Run) {
	d := share{waiting: -waitingSteps(r), bytes: -x.t.weight(r)}
	for _, s := range r.Steps {
		x.t.reserve(s, -1)
		d.hold(s, -1)
	}
	x.t.addShare(r.Tenant, d)
	x.t.useWorkflow(r.WorkflowHash, -1, x.stamp.Cluster)
}

// keepArchived deletes a run's row, so that readers find its record in the archive.
func (x *tx) keepArchived(r *RunSummary) {
	x.t.runs.delete(r.ID)
	x.t.putSummary(r)
	spans := map[ci.TenantID]Span{r.Tenant: {Oldest: r.ID, Newest: r.ID}}
	maps.Copy(spans, x.t.meta.Archived)
	span := spans[r.Tenant]
	spans[r.Tenant] = Span{Oldest: min(span.Oldest, r.ID), Newest: max(span.Newest, r.ID)}
	x.t.meta.Archived = spans
}

// keepRun stores a run of another state, with its workflow, which dynamic steps may have replaced.
func (x *tx) keepRun(r *ci.Run, from *View) {
	stored, _ := x.t.workflows.get(r.WorkflowHash)
	if stored == nil || stored.Workflow == nil {
		present, _ := from.t.workflows.get(r.WorkflowHash)
		stored = new(*present)
		stored.Runs = 0
		x.t.workflows.put(stored.Hash, stored)
	}
	x.t.useWorkflow(r.WorkflowHash, 1, x.stamp.Cluster)
	e := x.edit(r)
	e.run.Workflow = stored.Workflow
	e.rewindDeadlines()
	x.t.runs.put(r.ID, e.run)
	x.t.accountRun(nil, e.run)
}

// rewindDeadlines moves the times that deadlines count from out of the future, because cluster time returns to the
// snapshot's. Attempts that have ended or will be lost have no deadlines.
func (e *edit) rewindDeadlines() {
	now := e.x.stamp.Cluster
	r := e.run
	r.Started = min(r.Started, now)
	r.Paused = min(r.Paused, now)
	if r.Cancel != nil {
		r.Cancel = new(*r.Cancel)
		r.Cancel.At = min(r.Cancel.At, now)
	}
	for i := range r.Steps {
		s := e.step(i)
		s.Opened = min(s.Opened, now)
		last := s.Last()
		if last != nil && last.State == ci.AttemptQueued {
			a := e.attempt(i, len(s.Attempts)-1)
			a.NotBefore = min(a.NotBefore, now)
			a.QueuedSince = min(a.QueuedSince, now)
		}
	}
}
