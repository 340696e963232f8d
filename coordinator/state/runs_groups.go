package state

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Only a workflow of level 3 has groups, so ops on older runs behave as they always did.

// named returns the steps that a retry names, with groups replaced by those of their steps
// that the file does not leave out.
func (o *RetryRun) named(r *ci.Run) []string {
	return withGroups(r, append([]string{o.From}, o.Steps...))
}

func withGroups(r *ci.Run, ids []string) (steps []string) {
	for _, id := range ids {
		all, count := members(r, id), len(steps)
		for _, i := range all {
			if def := &r.Workflow.Steps[i]; r.FileSkip(def) == "" {
				steps = append(steps, def.ID)
			}
		}
		if len(all) == 0 {
			steps = append(steps, id)
		} else if len(steps) == count {
			steps = append(steps, r.Steps[all[0]].ID) // the caller reports why it cannot run
		}
	}
	return steps
}

// members returns the indexes of a group's steps.
func members(r *ci.Run, group string) (places []int) {
	for i := range r.Workflow.Steps {
		if group != "" && r.Workflow.Steps[i].Group() == group {
			places = append(places, i)
		}
	}
	return places
}

// skipGroup skips every step of a group that has not passed.
func (o *SkipStep) skipGroup(x *tx, r *ci.Run, places []int) error {
	switch {
	case strings.TrimSpace(o.Note) == "":
		return ci.FieldErrorf(ci.Invalid, "reason", "cannot skip %s of run %s without a reason", o.Step, r.ID)
	case slices.ContainsFunc(places, func(i int) bool { return r.Workflow.Steps[i].Guarded() }):
		return ci.Errorf(ci.Forbidden, "cannot skip %s of run %s: it needs an approval", o.Step, r.ID)
	case r.Cancel != nil && !r.State.Terminal():
		return ci.Errorf(ci.Conflict, "cannot skip %s of run %s: the run is being canceled", o.Step, r.ID)
	case !slices.ContainsFunc(places, func(i int) bool { return r.Steps[i].State == ci.StepSkipped || !r.Steps[i].State.Satisfies() }):
		return ci.Errorf(ci.Conflict, "cannot skip %s of run %s: all its steps have passed", o.Step, r.ID)
	}
	e := x.edit(r)
	var skipped []string
	for _, i := range places {
		if s := e.run.Steps[i]; s.State.Satisfies() || s.SkipNote != "" && !s.State.Terminal() {
			continue
		}
		if err := o.write(e, i); err != nil {
			return err
		}
		skipped = append(skipped, r.Steps[i].ID)
	}
	if len(skipped) == 0 {
		return nil
	}
	e.recordInput(r, o.Supplier, ci.SkipInput(x.actor, o.Step))
	e.save()
	x.record(ci.AuditEntry{
		Tenant: r.Tenant, Run: r.ID, Step: o.Step, SHA: r.Source.SHA, Reason: o.Note,
		After: string(ci.StepSkipped) + ": " + strings.Join(skipped, " "),
	}, false)
	return nil
}
