package submit

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/coordinator/runs/skipwith"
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

// checkOnly refuses Only if it names a step that would be skipped with a block or an input.
// Such a run would pass without the work that the caller asked for.
func checkOnly(req Request, left *ci.Run) error {
	index := make(map[string]int, len(left.Steps))
	for i, s := range left.Steps {
		index[s.ID] = i
	}
	skips := skipwith.New(left, func(id string) int { return index[id] })
	for _, id := range req.Only {
		why := skips.Why(index[id])
		if why != "" && left.Steps[index[id]].State != ci.StepSkipped {
			return ci.FieldErrorf(ci.Invalid, "only", "cannot run step %s: it would be skipped because %s; select that step too", id, why)
		}
	}
	return nil
}

// unchanged returns the steps that if_changed skips. Steps that the caller named in Only run regardless.
// In a run of a link, which may become evidence, a step must also have passed with those files.
func unchanged(req Request) (ids []string, filtered map[string]ci.FilteredStep) {
	if req.Changes != nil && len(req.Only) == 0 {
		ids = sources.Unmatched(req.Workflow, req.Changes.Paths)
	}
	if req.Trigger == nil {
		return withoutProducers(req.Workflow, ids), nil
	}
	filtered = evidence.Filtered(req.Workflow)
	var proven []string
	for _, id := range ids {
		_, passed := req.Passed[id]
		if passed {
			proven = append(proven, id)
		} else {
			filtered[id] = ci.FilteredStep{Definition: filtered[id].Definition, Unproven: true}
		}
	}
	ids = withoutProducers(req.Workflow, proven)
	for _, id := range ids {
		filtered[id] = req.Passed[id]
	}
	return ids, filtered
}

// withoutProducers removes from the unchanged steps those whose artifacts a step needs that its own if_changed selects.
// Otherwise a changed test would be skipped with an unchanged build. It also removes those whose workspace a step continues.
func withoutProducers(w *ci.Workflow, unchanged []string) []string {
	if len(unchanged) == 0 {
		return nil
	}
	steps := map[string]*ci.Step{}
	var wanted []*ci.Step
	for i := range w.Steps {
		s := &w.Steps[i]
		steps[s.ID] = s
		if len(s.IfChanged) > 0 && s.Skip == "" && !slices.Contains(unchanged, s.ID) {
			wanted = append(wanted, s)
		}
	}
	needed := map[string]bool{}
	for ; len(wanted) > 0; wanted = wanted[1:] {
		for _, input := range wanted[0].Inputs {
			producer := steps[input.Step] // nil for the artifacts of a release
			if producer != nil && !needed[input.Step] {
				needed[input.Step] = true
				wanted = append(wanted, producer)
			}
		}
	}
	unchanged = slices.DeleteFunc(unchanged, func(id string) bool { return needed[id] })
	continued := continuedSteps(w, steps, unchanged)
	remaining := slices.DeleteFunc(slices.Clone(unchanged), func(id string) bool { return continued[id] })
	if len(remaining) < len(unchanged) { // those steps may have inputs
		return withoutProducers(w, remaining)
	}
	return unchanged
}

// continuedSteps returns the steps whose workspace is continued by a step that is neither unchanged nor under finally.
func continuedSteps(w *ci.Workflow, steps map[string]*ci.Step, unchanged []string) map[string]bool {
	var unread []string
	for i := range w.Steps {
		s := &w.Steps[i]
		if s.Workspace != "" && !s.Finally && s.Skip == "" && !slices.Contains(unchanged, s.ID) {
			unread = append(unread, s.Needs...)
		}
	}
	continued := map[string]bool{} // it has every ancestor
	for ; len(unread) > 0; unread = unread[1:] {
		s := steps[unread[0]]
		_, seen := continued[s.ID]
		if !seen {
			continued[s.ID] = s.LeavesWorkspace()
			unread = append(unread, s.Needs...)
		}
	}
	return continued
}
