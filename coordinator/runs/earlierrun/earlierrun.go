// Package earlierrun decides which run is the earlier run of an incremental workspace.
// agent/runs/workspacefiles/DESIGN.md has the contract.
package earlierrun

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Line is a series of passed runs of one workflow, of which the newest is an earlier run for others.
type Line struct {
	Trust ci.Trust
	// Branch is empty for the line of all branches. A fork's pull request is a branch, and its runs are in no other line.
	Branch string
}

// Key identifies the line among those of all workflows. r is any run of its workflow.
func (l Line) Key(r *ci.Run) string {
	return fmt.Sprintf("%q %q %q %q", r.Tenant, r.WorkflowID(), l.Trust.String(), l.Branch)
}

// BranchLine returns the line of a run's own branch.
func BranchLine(r *ci.Run) Line {
	if r.Trust == ci.TrustUntrusted {
		return Line{r.Trust, "fork " + r.Source.Repo + " " + cmp.Or(r.Source.Ref, string(r.ID))}
	}
	return Line{r.Trust, "branch " + cmp.Or(r.Source.Branch, r.Source.Ref)}
}

// LinesOf returns the lines to which a run belongs once it has passed. The files of a deployment, and of a protected
// run with a member's free text, are stored apart from those of its workflow.
func LinesOf(r *ci.Run) []Line {
	if !isIncremental(r.Workflow) || r.Debug != nil || r.Promotion() != nil || r.Target != nil {
		return nil
	}
	switch {
	case r.Trust == ci.TrustProtected && slices.ContainsFunc(r.ManualInputs(), ci.ManualInput.Unchecked):
		return nil
	case r.Trust == ci.TrustUntrusted:
		return []Line{BranchLine(r)}
	}
	return []Line{BranchLine(r), {Trust: r.Trust}}
}

// Choices returns the lines in which a run looks for its earlier run. It takes the newest run of the first group that
// has any. defaultBranch is empty for a run without a link.
func Choices(r *ci.Run, defaultBranch string) [][]Line {
	if WhyClean(r) != "" || r.Debug != nil {
		return nil
	}
	own := BranchLine(r)
	choices := [][]Line{trusted(own.Branch)}
	if r.Trust == ci.TrustUntrusted {
		choices = [][]Line{{own}}
	}
	if defaultBranch != "" {
		choices = append(choices, trusted("branch "+defaultBranch))
	}
	return append(choices, []Line{{Trust: r.Trust}})
}

func trusted(branch string) []Line {
	return []Line{{ci.TrustMember, branch}, {ci.TrustProtected, branch}}
}

// KeptOfBase is the number of passed runs of a default or protected branch whose files hosts keep. A new branch may be behind.
const KeptOfBase = 10

// BaseLines returns the lines of the branches on which a run's branch may be based: its pull request's base, and then the default branch.
func BaseLines(r *ci.Run, defaultBranch string) (lines [][]Line) {
	if r.Trigger != nil && r.Trigger.BaseBranch != "" {
		lines = append(lines, trusted("branch "+r.Trigger.BaseBranch))
	}
	return append(lines, trusted("branch "+defaultBranch))
}

// Nearest returns the first of a base branch's runs, which are sorted newest first, whose commit a branch contains.
// lacks has the base's commits that the branch does not contain. If those have all the runs, it returns the oldest.
func Nearest(runs []*ci.Run, lacks []string) *ci.Run {
	for _, r := range runs {
		if !slices.Contains(lacks, r.Source.SHA) {
			return r
		}
	}
	return runs[len(runs)-1]
}

// WhyClean says why a run uses no earlier run's files, or returns "".
func WhyClean(r *ci.Run) string {
	switch {
	case r.Promotion() != nil || r.Target != nil || r.Environment != "":
		return "the run is for an environment"
	case ci.IsMergeTestRef(r.Source.Ref), r.Trigger != nil && ci.IsMergeTestRef(r.Trigger.From):
		return "the run belongs to the merge queue"
	case r.Trust == ci.TrustProtected:
		return "the run is protected"
	case r.Source.Tag != "":
		return "the run is for a tag"
	case r.NoCache:
		return "the run was started with --no-cache"
	case r.CleanRetry:
		return "the run was retried with --clean"
	}
	return ""
}

// TimeAfter returns the time of the changed sources for a run that was created at some time. It is later than the
// files of the earlier run, unless those are too far ahead to wait for. It is also in a later second than that run's
// time, because some tools compare only seconds and sizes.
func TimeAfter(earlier *ci.Run, created time.Time) time.Time {
	candidates := []time.Time{TimeOf(earlier).Truncate(time.Second).Add(time.Second)}
	for _, s := range earlier.Steps {
		if s.Last() != nil && s.Last().WorkspaceResult() != nil {
			candidates = append(candidates, time.Unix(0, s.Last().WorkspaceResult().Latest))
		}
	}
	// Concurrent runs with one earlier run must not give different contents one time.
	unique := time.Millisecond + time.Duration(created.Nanosecond())/1000
	latest := created
	for _, t := range candidates {
		t = t.Add(unique)
		if t.After(latest) && t.Sub(created) <= ci.MaxWorkspaceClockWait {
			latest = t
		}
	}
	return latest.UTC()
}

// TimeOf returns ci.WorkspacePlan.Time for the steps of a run.
func TimeOf(r *ci.Run) time.Time {
	if r.SourceTime.IsZero() {
		return r.CreatedAt
	}
	return r.SourceTime
}

// isIncremental reports whether any step of a workflow is.
func isIncremental(w *ci.Workflow) bool {
	for i := range w.Steps {
		if w.Steps[i].Workspace == ci.WorkspaceIncremental {
			return true
		}
	}
	return false
}
