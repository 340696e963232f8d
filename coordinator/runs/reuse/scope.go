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
func readable(v *state.View, r *ci.Run, step *ci.Step) []scope {
	return readableAt(v, r, step, r.Trust)
}

func readableAt(v *state.View, r *ci.Run, step *ci.Step, level ci.Trust) (scopes []scope) {
	levels := []ci.Trust{ci.TrustUntrusted, ci.TrustMember, ci.TrustProtected}
	own := slices.Index(levels, level)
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

// toolScopes returns the scopes of an attempt's tool caches, which are those of its results. The promotions
// of a service to an environment have their own, because an unapproved build must not influence them.
func toolScopes(v *state.View, r *ci.Run, step *ci.Step, at *ci.Attempt) (write scope, read []scope) {
	write = writable(v, r, step.ID, at)
	if !r.NoCache {
		read = readableAt(v, r, step, at.Trust) // the run's level may have dropped since the assignment
	}
	p := r.Promotion()
	if p == nil {
		return write, read
	}
	write.owner = "promotion " + p.Service + "\x00" + r.Environment
	for i := range read {
		read[i].owner = write.owner
	}
	return write, read
}
