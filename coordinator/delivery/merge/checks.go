package merge

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/branchpolicy"
	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	evaluate "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/stepstatus"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

const notAWorkflow = "is not a pull request workflow of this commit"

// requirement is one required check of a tenant.
type requirement struct {
	tenant ci.TenantID
	name   string
	// policy lists the check, and is one of all that apply.
	policy *policy.Policy
	all    []*policy.Policy
}

// namesFile reports whether the name of a required check selects a workflow file of a link.
func namesFile(name string, link *ci.Repo, file string) bool {
	base := path.Base(file)
	stem := strings.TrimSuffix(base, path.Ext(base))
	return slices.Contains([]string{stem, base, path.Join(link.Dir, stem), file}, name)
}

func requires(policies []*policy.Policy, link *ci.Repo, file string) bool {
	return slices.ContainsFunc(policies, func(p *policy.Policy) bool {
		return slices.ContainsFunc(p.Review.Checks, func(name string) bool { return namesFile(name, link, file) })
	})
}

// isRequired reports whether a run, which may be nil, is of a required check.
func (w *pull) isRequired(v *state.View, run *ci.Run, branch string) bool {
	if run == nil {
		return false
	}
	link := state.LinkOf(v, run)
	return link != nil && requires(branchpolicy.Select(v.Policies(link.Tenant), link, branch), link, run.Trigger.File)
}

// links returns the links that answer for a requirement: the tenant's, or those with the directory that the name starts with.
func (q requirement) links(all []*ci.Repo) []*ci.Repo {
	var own, named []*ci.Repo
	for _, link := range all {
		if link.Tenant == q.tenant {
			own = append(own, link)
		}
		inDir := link.Dir != "" && (path.Dir(q.name) == link.Dir || strings.HasPrefix(q.name, link.Dir+"/."))
		if inDir && q.policy.Covers(link.Tenant) {
			named = append(named, link)
		}
	}
	if len(named) > 0 {
		return named
	}
	return own
}

// check returns the result of a required check. Each linked directory answers for itself: it needs
// evidence from its own workflow of that name, unless the pull request leaves its sources unchanged.
func (w *pull) check(ctx context.Context, pr forge.PullRequest, baseVersion int, q requirement) (evaluate.Check, error) {
	v := w.view()
	current := func(h *ci.Head) bool {
		return h.Open() && h.Commit == pr.HeadCommit && !decide.Retargeted(h.Pull, pr.BaseBranch, baseVersion)
	}
	status, external := strings.CutPrefix(q.name, policy.ExternalCheck)
	if external {
		status = strings.TrimSpace(status)
		for _, link := range v.Links(w.link) {
			h := v.Head(link.ID, pr.Ref())
			if status == link.SandboxStatus() && current(h) && h.Pull.Unaffected != "" && len(h.Checks) == 0 {
				return notNeeded(h.Pull.Unaffected), nil
			}
		}
		run, err := w.runWithExcludedJob(ctx, pr, status)
		if run != nil || err != nil {
			return runResult(run, true), err
		}
		return w.externalCheck(ctx, pr.HeadCommit, status)
	}
	var result evaluate.Check
	var lacking []*ci.Repo
	var unaffected string
	atRoot := false
	for _, link := range q.links(v.Links(w.link)) {
		h := v.Head(link.ID, pr.Ref())
		if !current(h) {
			return evaluate.Check{}, nil
		}
		checks := slices.DeleteFunc(slices.Clone(h.Checks), func(c ci.Check) bool { return !namesFile(q.name, link, c.File) })
		for _, c := range checks {
			one, err := w.workflowResult(ctx, link.Tenant, c)
			if err != nil || !one.Passed {
				return inDirectory(one, link), err
			}
			if !result.Passed || c.Run != "" {
				result = one
			}
			atRoot = atRoot || link.Dir == ""
		}
		switch {
		case len(checks) > 0:
		case h.Pull.Unaffected == "":
			lacking = append(lacking, link)
		case q.onDefaultBranch(link) != "" && !result.Passed:
			result = notNeeded(h.Pull.Unaffected)
		default:
			unaffected = h.Pull.Unaffected
		}
	}
	for _, link := range lacking {
		excused, err := w.mayLack(ctx, pr, q, link, v.Head(link.ID, pr.Ref()), atRoot)
		if err != nil || !excused || !result.Passed {
			return inDirectory(evaluate.Check{Failed: true, Detail: notAWorkflow}, link), err
		}
	}
	if !result.Passed {
		result = notNeeded(unaffected)
	}
	return result, nil
}

// onDefaultBranch returns the file that the requirement selects on a link's default branch, or "".
func (q requirement) onDefaultBranch(link *ci.Repo) string {
	for _, workflow := range link.Workflows {
		if namesFile(q.name, link, workflow.File) {
			return workflow.File
		}
	}
	return ""
}

// mayLack reports whether a changed directory can do without a required workflow that another link has.
// It must never have had one, and something else that is required must test it.
func (w *pull) mayLack(ctx context.Context, pr forge.PullRequest, q requirement, link *ci.Repo, h *ci.Head, atRoot bool) (bool, error) {
	file := q.onDefaultBranch(link)
	switch {
	case link.Dir != "":
		tested := slices.ContainsFunc(h.Checks, func(c ci.Check) bool { return requires(q.all, link, c.File) })
		return file == "" && (tested || atRoot), nil
	case file == "":
		return true, nil
	}
	// Every change is one of the root, whose workflow of that name may never have run for pull requests.
	changes, err := w.forge.PullRequestChanges(ctx, link.Name, pr.Number)
	return !changes.Incomplete && !slices.Contains(changes.Paths, file), err
}

func notNeeded(why string) evaluate.Check {
	return evaluate.Check{Passed: true, Detail: "was not needed: " + why}
}

func inDirectory(c evaluate.Check, link *ci.Repo) evaluate.Check {
	if link.Dir != "" {
		c.Detail = "of " + link.Dir + " " + c.Detail
	}
	return c
}

func (w *pull) workflowResult(ctx context.Context, tenant ci.TenantID, c ci.Check) (evaluate.Check, error) {
	switch c.State {
	case ci.CheckSkipped:
		if c.Untested {
			return evaluate.Check{Failed: true, Detail: "did not run although its sources have changed: " + c.Message}, nil
		}
		return notNeeded(c.Message), nil
	case ci.CheckApproval:
		return evaluate.Check{Detail: "is waiting for /ok-to-test"}, nil
	case ci.CheckOmitted:
		return evaluate.Check{Detail: "was not started: " + c.Message + "; comment /retry"}, nil
	case ci.CheckRun:
		run, err := w.run(ctx, tenant, c.Run)
		return runResult(run, true), err
	default:
		return evaluate.Check{Failed: true, Detail: "cannot run: " + c.Message}, nil
	}
}

// runResult does not count a run that passed without evidence. Only a required workflow must have done all of its work.
func runResult(run *ci.Run, required bool) evaluate.Check {
	switch {
	case run == nil:
		return evaluate.Check{Failed: true, Detail: "has a run that was deleted"}
	case !run.State.Terminal():
		return evaluate.Check{Detail: "is running"}
	case run.State == ci.RunCanceled && run.Reason == ci.ReasonUnsupported:
		why := strings.TrimSuffix("no job ran; "+run.Message, "; ")
		return evaluate.Check{Failed: true, Detail: fmt.Sprintf("did not pass (run %s: %s)", run.ID, ci.Cut(why, 300))}
	case run.State != ci.RunPassed:
		return evaluate.Check{Failed: true, Detail: fmt.Sprintf("did not pass (run %s: %s)", run.ID, run.State)}
	}
	verdict := evidence.Of(run)
	why := cmp.Or(verdict.Altered, verdict.Input)
	if required {
		why = cmp.Or(why, verdict.NotRun)
	}
	if why != "" {
		return evaluate.Check{Failed: true, Detail: fmt.Sprintf("did not pass (run %s: %s)", run.ID, ci.Cut(why, 300))}
	}
	return evaluate.Check{Passed: true, Detail: "passed"}
}

func (w *pull) externalCheck(ctx context.Context, commit, name string) (evaluate.Check, error) {
	if stepstatus.Is(name) { // it also succeeds for a step that a user has skipped or altered
		return evaluate.Check{Failed: true, Detail: "is a step's status, which is no evidence; require its workflow"}, nil
	}
	states, err := w.forge.CommitStates(ctx, w.link.Name, commit)
	switch {
	case reconcile.Temporary(err):
		return evaluate.Check{}, err
	case err != nil:
		return evaluate.Check{Unreadable: true, Detail: ci.Cut("cannot be read: "+err.Error(), 300)}, nil
	}
	return map[forge.State]evaluate.Check{
		forge.StateSuccess: {Passed: true, Detail: "passed"}, forge.StateFailure: {Failed: true, Detail: "failed"}, forge.StatePending: {Detail: "is pending"},
	}[states[name]], nil
}
