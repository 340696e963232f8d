// Package branchpolicy selects the review policies of a branch, for the merge queue and for previews.
package branchpolicy

import (
	"slices"

	evaluate "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// Select returns the policies among all that review the pull requests for a link's branch.
func Select(all []*policy.Policy, link *ci.Repo, branch string) []*policy.Policy {
	protected := decide.Trust(link, &ci.Head{Ref: forge.BranchPrefix + branch}) == ci.TrustProtected
	var selected []*policy.Policy
	for _, name := range append([]string{link.Name}, link.FormerNames...) { // a rename must not end a policy
		target := evaluate.Target{Tenant: link.Tenant, Repo: name, Branch: branch, Protected: protected}
		selected = append(selected, evaluate.ReviewPolicies(all, target)...)
	}
	return slices.DeleteFunc(slices.Clone(all), func(p *policy.Policy) bool { return !slices.Contains(selected, p) })
}
