package state

import (
	"maps"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/runs/earlierrun"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The two kinds of key in the index runsEarlier.
const (
	earlierPassed = "passed" // then a line, the run's creation and its ID
	earlierInUse  = "in use" // then an earlier run, and an unfinished run that starts from it
)

func earlierKeys(r *ci.Run, emit func(string)) {
	if r.EarlierRun != "" && !r.State.Terminal() {
		emit(join(earlierInUse, string(r.EarlierRun), string(r.ID)))
	}
	if r.State != ci.RunPassed || r.Workflow == nil || !hasBuilt(r) {
		return
	}
	for _, line := range earlierrun.LinesOf(r) {
		emit(join(earlierPassed, line.Key(r), sortable(r.Created), string(r.ID)))
	}
}

// hasBuilt is false for a run that has skipped all incremental steps, as after a change to the documentation.
func hasBuilt(r *ci.Run) bool {
	for i, s := range r.Steps {
		if s.State == ci.StepPassed && r.Workflow.Steps[i].Workspace == ci.WorkspaceIncremental {
			return true
		}
	}
	return false
}

// newestOf returns the newest passed run in some lines of r's workflow, or nil.
func (t *tables) newestOf(r *ci.Run, lines ...earlierrun.Line) (newest *ci.Run) {
	for _, line := range lines {
		prefix := join(earlierPassed, line.Key(r), "")
		t.runs.indexes[runsEarlier].set.Descend(prefix+"\xff", func(key string) bool {
			rest, inLine := strings.CutPrefix(key, prefix)
			if !inLine {
				return false
			}
			found, _ := t.runs.get(ci.RunID(split(rest)[1]))
			if newest == nil || found.Created > newest.Created {
				newest = found
			}
			return false
		})
	}
	return newest
}

// chooseEarlierRun sets the earlier run of a new run. Any run can upload an incremental step, so it ignores r's own steps.
func (x *tx) chooseEarlierRun(r *ci.Run) {
	if x.t.runs.indexes[runsEarlier].set.Len() == 0 {
		return
	}
	defaultBranch := ""
	link := LinkOf(x.view(), r)
	if link != nil {
		defaultBranch = link.DefaultBranch
	}
	for _, lines := range earlierrun.Choices(r, defaultBranch) {
		earlier := x.t.newestOf(r, lines...)
		if earlier != nil {
			r.EarlierRun = earlier.ID
			r.SourceTime = earlierrun.TimeAfter(earlier, r.CreatedAt)
			return
		}
	}
}

// IsEarlierRun reports whether a new or an unfinished run can start from the workspaces of a finished one.
func IsEarlierRun(v *View, r *ci.Run) bool {
	_, inUse := firstKey(v.t.runs.indexes[runsEarlier], join(earlierInUse, string(r.ID), ""))
	return inUse || v.t.newestOf(r, earlierrun.BranchLine(r)) == r
}

// addIncremental adds what a clean retry repeats: the steps that may have started from an earlier run's files, and
// all that follow them.
func addIncremental(r *ci.Run, set steps) error {
	if r.EarlierRun == "" {
		return nil
	}
	affected := steps{}
	for i, s := range r.Steps {
		if r.Workflow.Steps[i].Workspace == ci.WorkspaceIncremental && len(s.Attempts) > 0 {
			affected[i] = true
		}
	}
	maps.Copy(affected, downstream(r, affected, true))
	for i, s := range r.Steps {
		switch {
		case !affected[i] || s.State == ci.StepPending || s.SkipNote != "":
		case s.State.Terminal() || s.State == ci.StepBlocked:
			set[i] = true
		default:
			return ci.Errorf(ci.Conflict, "cannot retry run %s with a clean build: step %s is %s; cancel it or wait until it has finished", r.ID, s.ID, s.State)
		}
	}
	if len(set) == 0 {
		return ci.Errorf(ci.Conflict, "cannot retry run %s: none of its steps has failed or built incrementally", r.ID)
	}
	return nil
}
