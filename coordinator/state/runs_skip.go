package state

import (
	"cmp"
	"maps"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

func (o *SkipStep) subject(t *tables) (ci.TenantID, string, bool) { return runSubject(t, o.Run) }

func (o *SkipStep) apply(x *tx) error {
	if r, err := x.run(o.Run); err == nil {
		if r.Debug != nil {
			return refuseInDebugRun(r, "skip the step of")
		}
		if places := members(r, o.Step); len(places) > 0 {
			return o.skipGroup(x, r, places)
		}
	}
	r, i, err := x.step(o.Run, o.Step)
	if err != nil {
		return err
	}
	s := r.Steps[i]
	switch {
	case strings.TrimSpace(o.Note) == "":
		return ci.FieldErrorf(ci.Invalid, "reason", "cannot skip step %s of run %s without a reason; say why", s.ID, r.ID)
	case s.State == ci.StepSkipped, s.SkipNote != "" && !s.State.Terminal():
		return nil
	case s.State == ci.StepPassed || s.State == ci.StepSoftFailed:
		return ci.Errorf(ci.Conflict, "cannot skip step %s of run %s: it has finished (%s)", s.ID, r.ID, s.State)
	case r.Workflow.Steps[i].Guarded():
		return ci.Errorf(ci.Forbidden, "cannot skip step %s of run %s: it needs an approval", s.ID, r.ID)
	case r.Cancel != nil && !r.State.Terminal():
		return ci.Errorf(ci.Conflict, "cannot skip step %s of run %s: the run is being canceled", s.ID, r.ID)
	}
	e := x.edit(r)
	e.recordInput(r, o.Supplier, ci.SkipInput(x.actor, s.ID))
	if err := o.write(e, i); err != nil {
		return err
	}
	e.save()
	x.recordStep(r, s, e.run.Steps[i], o.Note)
	return nil
}

func (o *SkipStep) write(e *edit, i int) error {
	finished := e.run.Steps[i].State.Terminal()
	set := make(steps)
	if finished {
		if err := cmp.Or(e.x.view().checkNotDeleted(e.run.Tenant), refuseRerun(e.run)); err != nil {
			return err
		}
		addHeldBack(e.run, i, set)
		set[i] = true // so that a skip after the end lets finally run again
		if err := addFinally(e.run, set); err != nil {
			return err
		}
		delete(set, i)
	}
	s := e.step(i)
	s.SkipNote, s.SkippedBy = o.Note, e.x.actor
	if !finished {
		e.stop(i, ci.ReasonSkippedByUser, o.Note)
		if a := s.Last(); a != nil && !(a.State == ci.AttemptCanceled && a.Reason == ci.ReasonSkippedByUser) {
			return nil // the engine ends it once its attempt has
		}
	}
	s.State, s.Reason, s.Message = ci.StepSkipped, ci.ReasonSkippedByUser, o.Note
	s.Outputs, s.FinishedAt = nil, e.x.stamp.Wall
	if err := e.reopenAfterSkip(set); err != nil {
		return err
	}
	if finished {
		e.resume()
	}
	return nil
}

// addHeldBack adds to set the steps that did not run because step i failed.
func addHeldBack(r *ci.Run, i int, set steps) {
	seeds := steps{i: true}
	for j := range downstream(r, seeds, false) {
		if s := r.Steps[j]; s.State == ci.StepNotRun || s.State == ci.StepCanceled && s.Reason == ci.ReasonFailFast {
			set[j] = true
		}
	}
	mine := maps.Clone(set)
	mine[i] = true
	addFailFast(r, seeds, mine)
	delete(mine, i)
	maps.Copy(set, mine)
}
