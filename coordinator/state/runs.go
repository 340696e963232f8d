package state

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func (o *CreateRun) subject(*tables) (ci.TenantID, string, bool) {
	return o.Run.Tenant, string(o.Run.ID), true
}

func (o *CreateRun) apply(x *tx) error {
	if err := checkID("run", string(o.Run.ID)); err != nil {
		return err
	}
	if old, ok := x.t.runs.get(o.Run.ID); ok {
		if old.Tenant == o.Run.Tenant && old.WorkflowHash == o.Run.WorkflowHash && old.CreatedBy == x.actor {
			return nil
		}
		return ci.Errorf(ci.Conflict, "run %s already exists", o.Run.ID)
	}
	tenant, ok := x.t.tenants.get(o.Run.Tenant)
	if !ok {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Run.Tenant)
	}
	w, ok := x.t.workflows.get(o.Run.WorkflowHash)
	if !ok || w.Workflow == nil {
		return ci.Errorf(ci.NotFound, "cannot create run %s: its workflow %s is not stored; send the workflow again", o.Run.ID, o.Run.WorkflowHash)
	}
	for _, id := range slices.Concat(o.Run.Only, o.Run.Skip) {
		if w.Workflow.Step(id) == nil {
			return ci.FieldErrorf(ci.Invalid, "step", "the workflow has no step %q", id)
		}
	}
	r := x.newRun(&o.Run, w.Workflow)
	r.Tenant, r.WorkflowHash = tenant.ID, w.Hash // equal strings, but shared by all runs
	if err := x.checkQueueCapacity(r.Tenant, waitingSteps(r)); err != nil {
		return err
	}
	if err := x.checkPromotionRun(r); err != nil {
		return err
	}
	if err := x.resolveConflict(r); err != nil {
		return err
	}
	if o.Numbered {
		r.Number = x.t.nextRunNumber(r.Tenant, w.Workflow.Name)
	}
	x.t.meta.RunIDLead = max(x.t.meta.RunIDLead, o.IDLead)
	x.chooseEarlierRun(r, o.Earlier)
	x.t.useWorkflow(r.WorkflowHash, 1, x.stamp.Cluster)
	x.putRun(nil, r)
	x.addForgeRunner(r)
	x.noteWorkflowSecrets(r)
	supplied := strings.TrimPrefix(auditInputs(r.Manual), "; ")
	x.record(ci.AuditEntry{Tenant: r.Tenant, Run: r.ID, SHA: r.Source.SHA, Reason: supplied, After: string(r.State)}, r.Trigger != nil)
	return nil
}

// Room checks queue capacity: it returns an error if the new run r would exceed its tenant's limit of waiting steps.
// See NewRun.
func (v *View) Room(r *ci.Run) error {
	return (&tx{t: &v.t}).checkQueueCapacity(r.Tenant, waitingSteps(r))
}

// checkQueueCapacity returns an error if more waiting steps would exceed a tenant's limit.
func (x *tx) checkQueueCapacity(id ci.TenantID, more int) error {
	limit := ci.DefaultMaxQueued
	if t, ok := x.t.tenants.get(id); ok && t.MaxQueued > 0 {
		limit = t.MaxQueued
	}
	has, _ := x.t.shares.get(id)
	if more <= 0 || has.waiting+more <= limit {
		return nil
	}
	if more > limit { // not back-pressure: it would not fit into an empty queue either
		return ci.Errorf(ci.Exhausted, "the queue of tenant %s is too small: this run needs %d steps queued and the limit is %d; "+
			"an administrator can raise it with `slipway tenant quota --max-queued`", id, more, limit)
	}
	return ci.BackPressuref("the queue of tenant %s is full: %d steps wait, this run has %d more and the limit is %d;", id, has.waiting, more, limit)
}

// newRun builds the row of a new run.
func (x *tx) newRun(in *ci.Run, w *ci.Workflow) *ci.Run {
	r := NewRun(in, w, x.actor, x.stamp)
	r.Index = x.index
	return r
}

// NewRun returns the run that CreateRun would store for in, except for its Index. Callers use it to plan the next ops
// before the run is committed.
func NewRun(in *ci.Run, w *ci.Workflow, by ci.Actor, at Stamp) *ci.Run {
	r := &ci.Run{
		ID: in.ID, Tenant: in.Tenant, WorkflowHash: in.WorkflowHash, Workflow: w,
		Source: in.Source, Params: maps.Clone(in.Params),
		Only: slices.Clone(in.Only), Skip: slices.Clone(in.Skip),
		Trust: in.Trust, RepoLogin: in.RepoLogin, Trigger: in.Trigger, Group: in.Group,
		Environment: in.Environment, Target: in.Target, Unchanged: slices.Clone(in.Unchanged),
		Warnings:  slices.Clone(in.Warnings),
		CreatedBy: by, State: ci.RunQueued, Round: 1,
		Created: at.Cluster, CreatedAt: at.Wall,
	}
	r.Manual, r.Role, r.Change = slices.Clone(in.Manual), in.Role, in.Change
	r.Actions = in.Actions
	r.Vars = in.Vars
	r.Tags = in.Tags
	r.Dir = in.Dir
	r.File = in.File
	r.CommitRun = in.CommitRun
	r.NoCache = in.NoCache
	r.Labels = in.Labels
	r.Filtered = in.Filtered
	r.Debug = in.Debug
	r.Try = in.Try
	for i := range r.Manual {
		if r.Manual[i].Run == "" {
			r.Manual[i].At = at.Wall
		}
	}
	r.Steps = make([]*ci.StepRun, len(w.Steps))
	for i := range w.Steps {
		s := &ci.StepRun{ID: w.Steps[i].ID}
		if r.Debug != nil {
			s.Split = r.Debug.Split
		}
		open(r, &w.Steps[i], s, at.Wall)
		r.Steps[i] = s
	}
	return r
}

// open begins a new generation of a step. A step that the workflow file or the caller excluded is skipped
// immediately.
func open(r *ci.Run, def *ci.Step, s *ci.StepRun, wall time.Time) {
	*s = ci.StepRun{
		ID: s.ID, State: ci.StepPending, Generation: s.Generation + 1,
		Attempts: s.Attempts, Outputs: s.Outputs, Split: s.Split, CacheStarts: s.CacheStarts,
	}
	reason, message := exclusionReason(r, def)
	if reason == ci.ReasonNone {
		return
	}
	s.State, s.Reason, s.Message, s.Outputs, s.FinishedAt = ci.StepSkipped, reason, message, nil, wall
}

// exclusionReason returns why a step is excluded from the run, or ci.ReasonNone.
func exclusionReason(r *ci.Run, def *ci.Step) (ci.Reason, string) {
	switch {
	case slices.Contains(r.Skip, def.ID):
		return ci.ReasonSkippedByUser, "left out at submit"
	case len(r.Only) > 0 && !slices.Contains(r.Only, def.ID):
		return ci.ReasonNotSelected, "not among the steps chosen at submit"
	case r.Try != nil && slices.Contains(r.Try.Untried, def.ID):
		return ci.ReasonUntried, def.Skip
	case r.FileSkip(def) != "":
		return ci.ReasonSkipKey, r.FileSkip(def)
	case slices.Contains(r.Unchanged, def.ID):
		return ci.ReasonIfFalse, "no changed file matches if_changed"
	}
	return ci.ReasonNone, ""
}

func (o *CancelRun) subject(t *tables) (ci.TenantID, string, bool) { return runSubject(t, o.Run) }

func runSubject(t *tables, id ci.RunID) (ci.TenantID, string, bool) {
	r, ok := t.runs.get(id)
	if !ok {
		return "", "", false
	}
	return r.Tenant, string(id), true
}

func (o *CancelRun) apply(x *tx) error {
	r, err := x.run(o.Run)
	if err != nil {
		return err
	}
	if r.State.Terminal() {
		return ci.Errorf(ci.Conflict, "cannot cancel run %s: it has finished (%s)", r.ID, r.State)
	}
	if r.Cancel != nil && (r.Cancel.Hard || !o.Hard) {
		return nil
	}
	c := ci.CancelRequest{By: x.actor, Reason: o.Reason, Note: o.Note, Hard: o.Hard, At: x.stamp.Cluster}
	if c.Reason == ci.ReasonNone {
		c.Reason = ci.ReasonCanceledUser
	}
	if r.Cancel != nil { // escalation to a hard cancel keeps the original actor and reason
		c.By, c.Reason, c.Note = r.Cancel.By, r.Cancel.Reason, r.Cancel.Note
	}
	e := x.edit(r)
	e.run.Cancel, e.run.State = &c, ci.RunCanceling
	e.run.Reason, e.run.Message = c.Reason, c.Note
	e.save()
	x.record(ci.AuditEntry{Tenant: r.Tenant, Run: r.ID, SHA: r.Source.SHA, Reason: o.Note, Before: string(r.State), After: string(e.run.State)}, false)
	return nil
}

func (o *SetRun) apply(x *tx) error {
	r, err := x.run(o.Run)
	if err != nil {
		return err
	}
	if r.State == o.State && r.Reason == o.Reason && r.Message == o.Message {
		return nil
	}
	if r.State.Terminal() {
		return ci.Errorf(ci.Conflict, "cannot set run %s to %s: it has finished (%s)", r.ID, o.State, r.State)
	}
	switch {
	case o.State.Terminal():
		for _, s := range r.Steps {
			if !s.State.Terminal() {
				return ci.Errorf(ci.Conflict, "cannot set run %s to %s: its step %s is %s", r.ID, o.State, s.ID, s.State)
			}
		}
	case o.State != ci.RunRunning && o.State != ci.RunBlocked:
		return ci.Errorf(ci.Invalid, "cannot set run %s to %q", r.ID, o.State)
	case r.Cancel != nil:
		return ci.Errorf(ci.Conflict, "cannot set run %s to %s: it is being canceled", r.ID, o.State)
	}
	e := x.edit(r)
	e.run.State, e.run.Reason, e.run.Message = o.State, o.Reason, o.Message
	if o.State.Terminal() {
		e.run.FinishedAt = x.stamp.Wall
	}
	e.pauseTimeout()
	e.save()
	return nil
}
