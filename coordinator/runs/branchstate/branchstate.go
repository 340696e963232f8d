// Package branchstate decides the state of a workflow on a branch: that of its newest commit's complete run.
// Home, the workflow's page, badges and `slipway status` all show the result of Decide.
package branchstate

import (
	"iter"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/shared/ci"
)

// BranchOf returns the branch whose commit a run tests, or "". An uploaded work tree may differ from its branch, and
// a promotion may be for any commit.
func BranchOf(r *ci.Run) string {
	if r.Debug != nil || r.Source.Archive != "" || r.Source.Dirty || r.Promotion() != nil {
		return ""
	}
	if r.Trigger == nil || r.Trigger.PullRequest != 0 {
		return r.Source.Branch
	}
	branch, isBranch := strings.CutPrefix(r.Source.Ref, "refs/heads/")
	if !isBranch {
		return ""
	}
	return branch
}

// IsAtTip reports whether the server has just read a new run's commit from its branch. Any other run may be for an
// old commit. A repeated run is never protected.
func IsAtTip(r *ci.Run) bool {
	switch r.Event() {
	case ci.OnPush, ci.OnPullRequest, ci.OnSchedule:
		return true
	case ci.OnDispatch:
		return r.Trust == ci.TrustProtected
	default:
		return false
	}
}

// Outcome is what a run shows about its commit.
type Outcome int

// The outcomes.
const (
	None Outcome = iota
	Passed
	// Incomplete is a pass without the jobs that cannot run in this cluster. It ends a failure.
	Incomplete
	Failed
)

// State is the state of a workflow on a branch. The zero value means that no run counts.
type State struct {
	// Current is the complete run of the newest commit that has one. It may be unfinished.
	Current *ci.Run
	// Result is the newest of those runs that has an Outcome.
	Result  *ci.Run
	Outcome Outcome
	// Failures counts the failed runs in a row, of which FirstFailure is the oldest.
	Failures     int
	FirstFailure *ci.Run
}

// Decide reads the runs of a branch, sorted by ci.Run.CommitOrder and then by ID, newest first. It stops at the
// first pass. isDefault is set for the default branch of a linked repository.
func Decide(runs iter.Seq[*ci.Run], isDefault bool) State {
	var s State
	for r := range runs {
		verdict := evidence.Of(r)
		if !startedComplete(r, verdict) || (isDefault && !speaksForDefault(r)) {
			continue
		}
		outcome := outcomeOf(r, verdict)
		undecided := !r.State.Terminal() && verdict.Altered == ""
		if s.Current == nil && (outcome != None || undecided) {
			s.Current = r
		}
		if outcome == None {
			continue
		}
		if s.Result == nil {
			s.Result = r
			s.Outcome = outcome
		}
		if outcome != Failed {
			break
		}
		s.Failures++
		s.FirstFailure = r
	}
	return s
}

// startedComplete reports whether a run was started with all steps, and without a user's input.
func startedComplete(r *ci.Run, verdict evidence.Verdict) bool {
	return len(r.Only)+len(r.Skip) == 0 && verdict.Input == ""
}

// speaksForDefault is false for what a pull request has started, and for a repeated run that has failed only because
// it gets no protected secrets.
func speaksForDefault(r *ci.Run) bool {
	switch {
	case r.Trigger == nil || r.Trigger.PullRequest != 0 || r.Trust == ci.TrustUntrusted:
		return false
	case r.Trust == ci.TrustProtected:
		return true
	}
	return r.Trigger.Upstream == "" && !hasStepWith(r, ci.ReasonSecretMissing)
}

func outcomeOf(r *ci.Run, verdict evidence.Verdict) Outcome {
	if verdict.Altered == "" {
		switch {
		case IsFailure(r.State):
			return Failed
		case r.State == ci.RunPassed && verdict.NotRun == "":
			return Passed
		case r.State == ci.RunPassed && hasStepWith(r, ci.ReasonUnsupported, ci.ReasonExcluded):
			return Incomplete
		}
	}
	// A failure stands while it is retried, and after a retry with changes or a skip.
	reopened := r.Round > 1 || verdict.Altered != ""
	if reopened && failedAtFirst(r) {
		return Failed
	}
	return None
}

// IsFailure reports whether a run has ended as a failure. A canceled run has no result.
func IsFailure(state ci.RunState) bool {
	return state == ci.RunFailed || state == ci.RunTimedOut || state == ci.RunExpired
}

func hasStepWith(r *ci.Run, reasons ...ci.Reason) bool {
	return slices.ContainsFunc(r.Steps, func(s *ci.StepRun) bool { return slices.Contains(reasons, s.Reason) })
}

// failedAtFirst reports whether a step's last attempt before any manual retry has failed the run.
func failedAtFirst(r *ci.Run) bool {
	for _, s := range r.Steps {
		var last *ci.Attempt
		for _, a := range s.Attempts {
			if a.Generation == 1 {
				last = a
			}
		}
		failed := last != nil && (last.Decided() == ci.AttemptFailed || last.Decided() == ci.AttemptTimedOut)
		if failed && s.State != ci.StepSoftFailed {
			return true
		}
	}
	return false
}
