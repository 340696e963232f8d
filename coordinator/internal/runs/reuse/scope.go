package reuse

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// scope is a part of the index. This file alone decides which runs share results.
type scope struct {
	tenant ci.TenantID
	// owner is a link, or the repository that a client named. workflow and step complete the identity of a step.
	owner, workflow, step string
	trust                 ci.Trust
	// fork is the pull request of an untrusted scope.
	fork string
}

func scopeOf(v *state.View, r *ci.Run, step string, trust ci.Trust) scope {
	s := scope{tenant: r.Tenant, workflow: r.Workflow.Name, step: step, trust: trust}
	s.owner = "submitted " + r.WorkflowID().Repo + "\x00" + r.Directory()
	if r.Trigger != nil {
		s.owner = "link " + cmp.Or(string(state.LinkOf(v, r).Key()), string(r.Trigger.Repo))
		s.workflow += "\x00" + r.Trigger.File
	}
	if trust == ci.TrustUntrusted {
		s.fork = r.Source.Repo + "\x00" + r.Source.Ref
	}
	return s
}

// writable returns the scope that receives the result of an attempt. The caches of a protected run with a
// member's free text may hold what that member chose, so its results count as a member's.
func writable(v *state.View, r *ci.Run, step string, at *ci.Attempt) scope {
	trust := at.Trust
	if trust == ci.TrustProtected && slices.ContainsFunc(r.ManualInputs(), ci.ManualInput.Unchecked) {
		trust = ci.TrustMember
	}
	return scopeOf(v, r, step, trust)
}

// readable returns the scopes whose results a step may reuse: those of its trust level and above.
func readable(v *state.View, r *ci.Run, step *ci.Step) (scopes []scope) {
	levels := []ci.Trust{ci.TrustUntrusted, ci.TrustMember, ci.TrustProtected}
	own := slices.Index(levels, r.Trust)
	if own < 0 {
		return nil
	}
	levels = levels[own:]
	// A more trusted run may have fetched submodules or LFS objects with credentials that this one does not get.
	if step.Checkout.Submodules || step.Checkout.LFS {
		levels = levels[:1]
	}
	for _, trust := range levels {
		scopes = append(scopes, scopeOf(v, r, step.ID, trust))
	}
	return scopes
}

// sharingFailures returns the scopes in which a failure counts for every run. A failure can only cause work,
// so it needs less trust than a pass. Forks are left out, because anyone can open a pull request.
func sharingFailures(v *state.View, r *ci.Run, step string) []scope {
	return []scope{scopeOf(v, r, step, ci.TrustProtected), scopeOf(v, r, step, ci.TrustMember)}
}
