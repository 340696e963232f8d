// Package workspaceplan decides which stored workspaces an attempt may start from, and how long hosts keep them for
// later runs. The state chooses a run's earlier run.
package workspaceplan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/runs/earlierrun"
	"github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// Inheritance is inherit.Of with the plan of the step's workspace, except for its conditions. reader is the trust
// level of the attempt that gets the files.
func Inheritance(v *state.View, r *ci.Run, step *ci.Step, at *ci.Attempt, reader ci.Trust) *ci.Inheritance {
	left := inherit.Of(r, step, at)
	if step.Workspace == "" || r.Debug != nil {
		return left
	}
	plan := ci.WorkspacePlan{Time: earlierrun.TimeOf(r), Foreign: map[string]ci.Trust{}}
	for i := range left.Caches {
		c := &left.Caches[i]
		producer := producerOf(r, c)
		switch {
		case producer == nil || producer.Trust == reader:
		case mayLeave(r, c.Step, producer, reader):
			plan.Foreign[c.Result.Version] = producer.Trust
		default:
			c.Result.Lost = "that step had secrets or credentials of another trust level"
		}
	}
	if step.Workspace == ci.WorkspaceIncremental {
		plan.Earlier, plan.Clean = Earlier(v, r, step.ID, reader)
		plan.Keep = len(earlierrun.LinesOf(r)) > 0
		plan.Artifacts = artifactsAfter(step.ID, r, v.Run(r.EarlierRun))
	}
	left.Workspace = plan.Encode()
	return left
}

// producerOf returns the attempt that has left an inherited workspace. It is nil for any other cache.
func producerOf(r *ci.Run, c *ci.InheritedCache) *ci.Attempt {
	if c.Result.Path != ci.WorkspaceCachePath || c.Result.Version == "" {
		return nil
	}
	for _, a := range r.Step(c.Step).Attempts {
		result := a.WorkspaceResult()
		if result != nil && result.Version == c.Result.Version {
			return a
		}
	}
	return nil
}

// mayLeave reports whether the workspace that an attempt has left may reach a trust level. It never reaches a higher one.
func mayLeave(r *ci.Run, step string, producer *ci.Attempt, reader ci.Trust) bool {
	if producer.Trust == reader {
		return true
	}
	levels := []ci.Trust{ci.TrustUntrusted, ci.TrustMember, ci.TrustProtected}
	if r.Promotion() != nil || slices.Index(levels, producer.Trust) < slices.Index(levels, reader) {
		return false
	}
	return !inherit.HasSecrets(r, step) && !slices.ContainsFunc(inherit.Lineage(r.Workflow, step), func(s *ci.Step) bool {
		// Submodules and LFS objects may have been fetched with credentials that the reader does not get.
		return s.Checkout.Submodules || s.Checkout.LFS
	})
}

// Earlier returns what an incremental step has left in the earlier run, or else why it builds clean.
func Earlier(v *state.View, r *ci.Run, step string, reader ci.Trust) (_ *ci.EarlierWorkspace, whyClean string) {
	whyClean = cmp.Or(earlierrun.WhyClean(r), whyShips(r), whyRepeated(r.Step(step)))
	switch {
	case whyClean != "":
		return nil, whyClean
	case r.EarlierRun == "":
		return nil, "no earlier run has passed"
	}
	earlier := v.Run(r.EarlierRun)
	if earlier == nil {
		return nil, fmt.Sprintf("run %s has been archived", r.EarlierRun)
	}
	name := cmp.Or(ci.RunName(earlier.Workflow.Name, earlier.Number), string(earlier.ID))
	at := keptAttempt(earlier, step)
	switch {
	case at == nil:
		return nil, fmt.Sprintf("the step has left no files in run %s", name)
	case at.WorkspaceResult().Immovable: // outputs pile up
		return nil, fmt.Sprintf("the files of run %s exceed the limits of a cache", name)
	case at.Shell:
		return nil, fmt.Sprintf("a user opened a shell in the step in run %s", name)
	case !mayLeave(earlier, step, at, reader):
		return nil, fmt.Sprintf("the step or an earlier one had secrets, masked values, submodules or lfs: true in run %s, which has another trust level", name)
	}
	files := ci.InheritedCache{Result: *at.WorkspaceResult(), Step: step, Host: cmp.Or(at.AgentName, string(at.Agent)), Agents: []ci.AgentID{at.Agent}}
	return &ci.EarlierWorkspace{Run: earlier.ID, Name: name, Attempt: at.ID, Trust: at.Trust, Files: files}, ""
}

// keptAttempt returns the attempt in which an incremental step has passed and stored its workspace, or nil.
func keptAttempt(r *ci.Run, step string) *ci.Attempt {
	s := r.Step(step)
	if s == nil || r.Workflow.Step(step).Workspace != ci.WorkspaceIncremental || s.Last() == nil {
		return nil
	}
	at := s.Last()
	result := at.WorkspaceResult()
	if at.Decided() != ci.AttemptSucceeded || result == nil || result.Version == "" {
		return nil
	}
	return at
}

// whyRepeated returns the reason for a clean build of a step whose incremental attempt has asked for one, or "".
func whyRepeated(s *ci.StepRun) string {
	if slices.ContainsFunc(s.Attempts, func(a *ci.Attempt) bool { return a.Reason == ci.ReasonNeedsCleanBuild }) {
		return "the incremental attempt may have had a wrong result"
	}
	return ""
}

// whyShips names a deploy step that the run may reach, or returns "".
func whyShips(r *ci.Run) string {
	for i := range r.Workflow.Steps {
		def := &r.Workflow.Steps[i]
		if def.Deploy == nil || r.Steps[i].State == ci.StepSkipped {
			continue
		}
		mayRun, err := expr.Eval(def.If, expr.ForRun(r, def.ID))
		if mayRun || err != nil || mayChange(r.Workflow, def.If) {
			return fmt.Sprintf("step %s of the run deploys", def.ID)
		}
	}
	return ""
}

// mayChange reports whether the value of a condition depends on steps that may not have run yet.
func mayChange(w *ci.Workflow, condition string) bool {
	refs, _ := expr.NewEnv(w).Check(expr.Condition, condition) // the parser has checked it
	return slices.ContainsFunc(refs, func(ref expr.Ref) bool { return ref.Root == "steps" || ref.String() == "run.state" })
}

// NeedOf says whether later runs may start from the workspace that a step has left. If it must outlive its host,
// reader is the trust level of those runs.
func NeedOf(v *state.View, r *ci.Run, step string) (need caches.Need, reader *ci.Trust) {
	switch {
	case r.Step(step) == nil || len(earlierrun.LinesOf(r)) == 0:
		return caches.Unneeded, nil
	case !r.State.Terminal():
		need = caches.Pending
	case r.State != ci.RunPassed && r.Reason != ci.ReasonSuperseded:
		return caches.ForRerun, nil // a retry can still make it pass
	case state.IsEarlierRun(v, r):
		need = caches.ForLaterRuns
	default:
		return caches.Unneeded, nil
	}
	at := r.Step(step).Last()
	if at == nil {
		return need, nil
	}
	level := at.Trust
	if level == ci.TrustProtected { // protected runs build clean
		level = ci.TrustMember
	}
	if !mayLeave(r, step, at, level) {
		return caches.Unneeded, nil
	}
	return need, &level
}
