package submit

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/dependabot"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// withCommitTrust makes a user's run of a fork's or Dependabot's commit untrusted, and explains that in a warning.
func withCommitTrust(v *state.View, req Request) Request {
	ofFork := func(commit string) bool { return commit != "" && onlyInFork(v, req.Tenant, commit) }
	if req.Trigger == nil && (ofFork(req.Source.SHA) || ofFork(req.Parent)) {
		req.Trust = ci.TrustUntrusted
	}
	if req.Trigger == nil && req.Workflow != nil {
		h := cmp.Or(dependabotHead(v, req.Tenant, req.Source.SHA), dependabotHead(v, req.Tenant, req.Parent))
		if h != nil {
			req.Trust, req.Warnings = ci.TrustUntrusted, append(slices.Clip(req.Warnings), dependabot.Warning(req.Workflow.Name, h))
		}
	}
	ofPullRequest := req.Trigger != nil && req.Trigger.PullRequest != 0
	hasCommit := req.Source.SHA != "" || req.Parent != ""
	if req.Trust == ci.TrustUntrusted && hasCommit && !ofPullRequest && req.Workflow != nil && !slices.ContainsFunc(req.Warnings, dependabot.IsWarning) {
		req.Warnings = append(slices.Clip(req.Warnings), ci.Warning{
			File: req.Workflow.Name, Line: 1, Column: 1, Code: "untrusted_commit",
			Message: "the run is untrusted and gets no secrets, because a commit may be a fork's or Dependabot's; push it to a branch of the repository, and run that",
		})
	}
	return req
}

// dependabotHead returns an open head at a commit that Dependabot has pushed and no maintainer has allowed, or nil.
// The commit of a default branch is exempt.
func dependabotHead(v *state.View, tenant ci.TenantID, commit string) (found *ci.Head) {
	if commit == "" {
		return nil
	}
	for _, link := range v.ReposOf(tenant) {
		for _, h := range v.Heads(link.ID) {
			switch {
			case h.Commit != commit || !h.Open():
			case h.Ref == "refs/heads/"+link.DefaultBranch:
				return nil
			case dependabot.Starts(h):
				found = h
			}
		}
	}
	return found
}

// onlyInFork reports whether a commit is the head of an unmerged pull request from a fork, and of none of the tenant's refs.
func onlyInFork(v *state.View, tenant ci.TenantID, commit string) (found bool) {
	for _, link := range v.ReposOf(tenant) {
		for _, h := range v.Heads(link.ID) {
			if h.Commit != commit {
				continue
			}
			if h.Pull == nil || !h.Pull.Fork || h.Pull.MergeCommit != "" {
				return false
			}
			found = true
		}
	}
	return found
}
