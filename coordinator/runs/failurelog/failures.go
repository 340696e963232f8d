package failurelog

import (
	"cmp"
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxChildren bounds the child runs that one call of Failures reads.
const maxChildren = 20

// Failure is a failed step, and the step whose latest log explains it.
type Failure struct {
	Step *ci.StepRun
	// Logged is Step itself or, for a trigger step, the first failure of its child. Run is the run of Logged.
	Logged *ci.StepRun
	Run    *ci.Run
}

// Children returns a child run, or nil if it is gone or the reader may not see it.
type Children func(ci.RunID) *ci.Run

// Failures returns up to limit failures of a run that have a log, in the order in which they failed.
func Failures(r *ci.Run, children Children, limit int) []Failure {
	read := 0
	bounded := func(id ci.RunID) *ci.Run {
		read++
		if read > maxChildren {
			return nil
		}
		return children(id)
	}
	return failures(r, bounded, limit)
}

func failures(r *ci.Run, children Children, limit int) (found []Failure) {
	failed := slices.DeleteFunc(slices.Clone(r.Steps), func(s *ci.StepRun) bool { return !s.State.Failing() })
	slices.SortStableFunc(failed, func(a, b *ci.StepRun) int { return a.FinishedAt.Compare(b.FinishedAt) })
	for _, s := range failed {
		switch {
		case len(found) == limit:
			return found
		case s.Last() != nil && s.Last().Fence != 0:
			found = append(found, Failure{Step: s, Logged: s, Run: r})
		case s.Child != "":
			child := cmp.Or(children(s.Child), &ci.Run{})
			for _, f := range failures(child, children, 1) {
				f.Step = s
				found = append(found, f)
			}
		}
	}
	return found
}

// SharedChildren returns the children that a run's comments and notifications may quote. Their readers are unknown,
// so a child must have the run's tenant and repository, and must not be protected unless the run is.
func SharedChildren(ctx context.Context, v *state.View, archived func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error), parent *ci.Run) Children {
	return func(id ci.RunID) *ci.Run {
		child := v.Run(id)
		if child == nil {
			child, _ = archived(ctx, parent.Tenant, id) // without it, the step is not quoted
		}
		if child == nil || child.Tenant != parent.Tenant || child.Source.Repo != parent.Source.Repo {
			return nil
		}
		if child.Trust == ci.TrustProtected && parent.Trust != ci.TrustProtected {
			return nil
		}
		return child
	}
}
