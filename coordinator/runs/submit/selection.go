package submit

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
	"github.com/slipway-ci/slipway/shared/spec"
)

// Changes is the complete list of the files that a run's commit changes, as paths from
// the root of the repository.
type Changes struct{ Paths []string }

// selectSteps checks Only and Skip, and replaces the groups in them with their steps. With
// a group in one list and some of its steps in the other, Skip wins.
func selectSteps(req *Request) error {
	w := req.Workflow
	if err := spec.Select(w, req.Only, req.Skip); err != nil {
		return err
	}
	env := w.Environment(req.Environment)
	skipped := map[string]bool{}
	for i := range w.Steps {
		skipped[w.Steps[i].ID] = env.Skips(&w.Steps[i])
	}
	runs := func(id string) bool { return !skipped[id] }
	for _, id := range req.Only {
		if env != nil && !slices.ContainsFunc(w.StepIDs(id), runs) {
			return ci.FieldErrorf(ci.Invalid, "only", "cannot run step %s: the environment %s skips it", id, env.Name)
		}
	}
	req.Only = slices.DeleteFunc(w.WithPlatformSteps(w.StepIDs(req.Only...)), func(id string) bool { return skipped[id] })
	req.Skip = w.WithPlatformSteps(w.StepIDs(req.Skip...))
	return nil
}

// unchanged returns the steps that if_changed skips. Steps that the caller named in Only run regardless.
// In a run of a link, which may become evidence, a step must also have passed with those files.
func unchanged(req Request) (ids []string, filtered map[string]ci.FilteredStep) {
	if req.Changes != nil && len(req.Only) == 0 {
		ids = sources.Unmatched(req.Workflow, req.Changes.Paths)
	}
	if req.Trigger == nil {
		return ids, nil
	}
	filtered = evidence.Filtered(req.Workflow)
	var skipped []string
	for _, id := range ids {
		step, passed := req.Passed[id]
		if passed {
			skipped = append(skipped, id)
		} else {
			step = ci.FilteredStep{Definition: filtered[id].Definition, Unproven: true}
		}
		filtered[id] = step
	}
	return skipped, filtered
}
