package state

import (
	"fmt"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[OpenStep](3)
	addOp[DecideStep](3)
	addOp[SetChild](3)
}

// OpenStep starts a step that has no attempts: a block step becomes blocked and a
// trigger or deploy step running. Only the engine proposes it.
type OpenStep struct {
	Run        ci.RunID
	Step       string
	Generation int
	Message    string // the rendered prompt
	// Environment opens a GitHub Actions job, which then waits for the gates of that environment.
	Environment string `json:",omitempty"`
}

// Name returns "step.open".
func (*OpenStep) Name() string { return "step.open" }

func (o *OpenStep) apply(x *tx) error {
	r, i, err := x.step(o.Run, o.Step)
	if err != nil {
		return err
	}
	s, def := r.Steps[i], &r.Workflow.Steps[i]
	gated := def.Actions != nil && o.Environment != "" && s.Environment == ""
	if (def.OnAgent() && !gated) || s.Generation != o.Generation || s.State != ci.StepPending {
		return ci.Errorf(ci.Conflict, "cannot open generation %d of step %s of run %s: it is %s", o.Generation, s.ID, r.ID, s.State)
	}
	// The engine may have decided before a retry reopened what the step needs.
	for _, id := range def.Needs {
		if need := r.Step(id); !need.State.Terminal() {
			return ci.Errorf(ci.Conflict, "cannot open step %s of run %s: it needs %s, which is %s", s.ID, r.ID, id, need.State)
		}
	}
	e := x.edit(r)
	t := e.step(i)
	t.State, t.Message, t.StartedAt, t.Opened = ci.StepBlocked, o.Message, x.stamp.Wall, max(x.stamp.Cluster, 1)
	t.Environment = o.Environment
	if def.Block == nil {
		t.State = ci.StepRunning
		e.begin()
	}
	e.save()
	return nil
}

// DecideStep approves or rejects a block step. The caller has checked the fields
// and that the actor may decide.
type DecideStep struct {
	Run        ci.RunID
	Step       string
	Generation int
	Reject     bool
	Note       string
	Fields     map[string]string
	Supplier   *Supplier `json:",omitempty"`
}

// Name returns "step.approve".
func (*DecideStep) Name() string { return "step.approve" }

func (o *DecideStep) subject(t *tables) (ci.TenantID, string, bool) { return runSubject(t, o.Run) }

func (o *DecideStep) apply(x *tx) error {
	r, i, err := x.step(o.Run, o.Step)
	if err != nil {
		return err
	}
	if err := o.check(x.actor, r, i); err != nil {
		return err
	}
	e := x.edit(r)
	t := e.step(i)
	entry := ci.AuditEntry{Tenant: r.Tenant, Run: r.ID, Step: t.ID, SHA: r.Source.SHA, Reason: o.Note, Before: string(t.State)}
	if o.Reject {
		entry.Action = "step.reject"
		t.State, t.Reason, t.Message = ci.StepFailed, ci.ReasonRejected, withNote("rejected by "+x.actor.Name, o.Note)
		if r.Workflow.Steps[i].SoftFail.Any {
			t.State = ci.StepSoftFailed
		}
	} else {
		if inputs := ci.FieldInputs(x.actor, &r.Workflow.Steps[i], o.Fields); len(inputs) > 0 && len(t.Approvals) == 0 {
			e.recordInput(r, o.Supplier, inputs...)
		}
		t.Approvals = append(slices.Clone(t.Approvals), ci.Approval{By: x.actor, At: x.stamp.Wall, Note: o.Note, Fields: maps.Clone(o.Fields)})
		if len(t.Approvals) >= r.Workflow.Steps[i].Block.Required() {
			t.State, t.Message, t.Outputs = ci.StepPassed, withNote("approved by "+x.actor.Name, o.Note), t.Approvals[0].Fields
		}
	}
	if t.State.Terminal() {
		t.FinishedAt = x.stamp.Wall
	}
	e.save()
	entry.After = string(t.State)
	for _, name := range slices.Sorted(maps.Keys(o.Fields)) {
		entry.After += fmt.Sprintf(" %s=%q", name, o.Fields[name])
	}
	x.record(entry, false)
	return nil
}

func (o *DecideStep) check(by ci.Actor, r *ci.Run, i int) error {
	switch s := r.Steps[i]; {
	case r.Workflow.Steps[i].Block == nil:
		return ci.Errorf(ci.Invalid, "step %s of run %s is not a block step", s.ID, r.ID)
	case s.State != ci.StepBlocked || r.Cancel != nil && !r.Workflow.Steps[i].Finally:
		return ci.Errorf(ci.Conflict, "step %s of run %s does not wait for a decision: it is %s, and the run is %s", s.ID, r.ID, s.State, r.State)
	case s.Generation != o.Generation:
		return ci.Errorf(ci.Conflict, "step %s of run %s was retried since you saw it; review it again", s.ID, r.ID)
	case o.Reject:
	case slices.ContainsFunc(s.Approvals, func(a ci.Approval) bool { return a.By == by }):
		return ci.Errorf(ci.Conflict, "%s has already approved step %s of run %s; it needs another user", by.Name, s.ID, r.ID)
	case len(s.Approvals) > 0 && !maps.Equal(s.Approvals[0].Fields, o.Fields):
		return ci.FieldErrorf(ci.Conflict, "fields", "%s approved step %s with other values: approve those, or reject the step", s.Approvals[0].By.Name, s.ID)
	}
	return nil
}

func withNote(text, note string) string {
	if note == "" {
		return text
	}
	return text + ": " + note
}

// SetChild records the run that a trigger step has started, and with a terminal
// State ends the step.
type SetChild struct {
	Run        ci.RunID
	Step       string
	Generation int
	Child      ci.RunID // empty if it could not be started
	State      ci.StepState
	Reason     ci.Reason
	Message    string
	// Gap counts only with a terminal State.
	Gap ci.EvidenceGap `json:",omitzero"`
}

// Name returns "step.child".
func (*SetChild) Name() string { return "step.child" }

func (o *SetChild) apply(x *tx) error {
	r, i, err := x.step(o.Run, o.Step)
	if err != nil {
		return err
	}
	s := r.Steps[i]
	if r.Workflow.Steps[i].Trigger == nil || s.Generation != o.Generation || s.Opened == 0 {
		return ci.Errorf(ci.Conflict, "step %s of run %s is not in generation %d of a trigger", s.ID, r.ID, o.Generation)
	}
	e := x.edit(r)
	t := e.step(i)
	t.Child = o.Child // also of a step that was canceled meanwhile, so that the child is too
	if !t.State.Terminal() {
		t.Message = o.Message
	}
	if !t.State.Terminal() && o.State.Terminal() {
		t.State, t.Reason, t.FinishedAt = o.State, o.Reason, x.stamp.Wall
		t.Outputs = map[string]string{"run": string(o.Child)}
		t.ChildGap = o.Gap
		e.inheritInput(r, o.Child)
	}
	e.save()
	return nil
}

// begin marks the run as started, which starts its timeout.
func (e *edit) begin() {
	if e.run.Started == 0 {
		e.run.Started = max(e.x.stamp.Cluster, 1)
	}
	if e.run.StartedAt.IsZero() {
		e.run.StartedAt = e.x.stamp.Wall
	}
	if e.run.State == ci.RunQueued {
		e.run.State = ci.RunRunning
	}
}

// pauseTimeout keeps the time for which a run only waits for decisions out of
// its timeout. It is called after the run's state has changed.
func (e *edit) pauseTimeout() {
	switch r := e.run; {
	case r.State == ci.RunBlocked && r.Paused == 0 && r.Started != 0:
		if slices.ContainsFunc(r.Steps, func(s *ci.StepRun) bool { return s.State == ci.StepBlocked }) {
			r.Paused = e.x.stamp.Cluster
		}
	case r.State != ci.RunBlocked && r.Paused != 0:
		r.Started, r.Paused = r.Started.Add(e.x.stamp.Cluster.Sub(r.Paused)), 0
	}
}

// checkRetry refuses a retry that would repeat a step with manual_retry: false,
// or run a step past a guarded block that has not passed.
func checkRetry(r *ci.Run, set steps) error {
	for i, s := range r.Steps {
		def := &r.Workflow.Steps[i]
		if set[i] && def.NoManualRetry != "" && ran(s) {
			return ci.Errorf(ci.Conflict, "cannot retry step %s of run %s: %s", s.ID, r.ID, def.NoManualRetry)
		}
		// A block that its own condition or the file left out guards nothing.
		waived := s.State == ci.StepSkipped && (s.Reason == ci.ReasonIfFalse || s.Reason == ci.ReasonSkipKey)
		if !def.Guarded() || set[i] || s.State == ci.StepPassed || waived {
			continue
		}
		for _, j := range Dependents(r, i) {
			if set[j] {
				return ci.Errorf(ci.Conflict, "cannot retry step %s of run %s: it needs the approval of step %s, which is %s", r.Steps[j].ID, r.ID, s.ID, s.State)
			}
		}
	}
	return nil
}

// Dependents returns the indexes of the steps that wait for step i, directly or
// through others, in order.
func Dependents(r *ci.Run, i int) []int {
	return slices.Sorted(maps.Keys(allDependents(r, steps{i: true})))
}

// ran reports whether a step has started anything.
func ran(s *ci.StepRun) bool {
	return s.Child != "" || s.Promotion != "" || slices.ContainsFunc(s.Attempts, func(a *ci.Attempt) bool {
		return a.AcceptedTime != 0 && a.State != ci.AttemptRejected
	})
}
