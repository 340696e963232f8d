package state

import (
	"cmp"
	"maps"
	"slices"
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

// passedOf returns up to limit passed runs in some lines of r's workflow, newest first.
func (t *tables) passedOf(r *ci.Run, limit int, lines ...earlierrun.Line) (runs []*ci.Run) {
	for _, line := range lines {
		prefix := join(earlierPassed, line.Key(r), "")
		end := len(runs) + limit
		t.runs.indexes[runsEarlier].set.Descend(prefix+"\xff", func(key string) bool {
			rest, inLine := strings.CutPrefix(key, prefix)
			if !inLine {
				return false
			}
			found, _ := t.runs.get(ci.RunID(split(rest)[1]))
			runs = append(runs, found)
			return len(runs) < end
		})
	}
	slices.SortStableFunc(runs, func(a, b *ci.Run) int { return cmp.Compare(b.Created, a.Created) })
	return runs[:min(len(runs), limit)]
}

// RunsOfBase returns the passed runs of the branch on which a new run's branch is based, newest first. It returns nil if the
// run builds clean, or has an earlier run of its own branch.
func RunsOfBase(v *View, r *ci.Run, link *ci.Repo) []*ci.Run {
	choices := earlierrun.Choices(r, link.DefaultBranch)
	if len(choices) == 0 || len(v.t.passedOf(r, 1, choices[0]...)) > 0 {
		return nil
	}
	for _, lines := range earlierrun.BaseLines(r, link.DefaultBranch) {
		runs := slices.DeleteFunc(v.t.passedOf(r, earlierrun.KeptOfBase, lines...), func(base *ci.Run) bool {
			return base.Source.Archive != "" // the forge does not know an upload's commit
		})
		if len(runs) > 0 {
			return runs
		}
	}
	return nil
}

// chooseEarlierRun sets the earlier run of a new run: CreateRun.Earlier, or else the newest of its choices.
// Any run can upload an incremental step, so it ignores r's own steps.
func (x *tx) chooseEarlierRun(r *ci.Run, named ci.RunID) {
	if x.t.runs.indexes[runsEarlier].set.Len() == 0 {
		return
	}
	use := func(earlier *ci.Run) {
		r.EarlierRun = earlier.ID
		r.SourceTime = earlierrun.TimeAfter(earlier, r.CreatedAt)
	}
	base, exists := x.t.runs.get(named)
	if exists && base.State == ci.RunPassed {
		use(base)
		return
	}
	defaultBranch := ""
	link := LinkOf(x.view(), r)
	if link != nil {
		defaultBranch = link.DefaultBranch
	}
	for _, lines := range earlierrun.Choices(r, defaultBranch) {
		newest := x.t.passedOf(r, 1, lines...)
		if len(newest) > 0 {
			use(newest[0])
			return
		}
	}
}

// IsEarlierRun reports whether a new or an unfinished run can start from the workspaces of a finished one.
func IsEarlierRun(v *View, r *ci.Run) bool {
	_, inUse := firstKey(v.t.runs.indexes[runsEarlier], join(earlierInUse, string(r.ID), ""))
	kept := 1
	link := LinkOf(v, r)
	if link != nil && (r.Trust == ci.TrustProtected || r.Source.Branch == link.DefaultBranch) {
		kept = earlierrun.KeptOfBase
	}
	return inUse || slices.Contains(v.t.passedOf(r, kept, earlierrun.BranchLine(r)), r)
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
