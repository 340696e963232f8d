package preview

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/branchpolicy"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func (d *diff) repositories() {
	for _, f := range d.before.Forges() {
		if d.after.Forge(f.Name) == nil {
			d.add("", state.EffectEnds, "forge", f.Name, "its credentials are deleted, and its repositories can no longer be linked")
		}
	}
	for _, link := range d.before.Repos() {
		d.pullRequests(link)
		if d.after.Repo(link.ID) == nil {
			d.unlinked(link)
			continue
		}
		change := d.reviewChange(link, link.DefaultBranch)
		if change != "" {
			d.add(link.Tenant, state.EffectChanges, "repository", link.String(), "%s", change)
		}
	}
}

func (d *diff) unlinked(link *ci.Repo) {
	d.add(link.Tenant, state.EffectEnds, "repository", link.String(), "its pushes, pull requests and schedules start no more runs")
	for _, name := range d.before.ServiceNames(link.Tenant) {
		source := d.before.SourceOf(name)
		if source != nil && source.Matches(link) {
			d.add(link.Tenant, state.EffectBreaks, "pipeline", name, "it gets no more releases; what is deployed keeps running")
		}
	}
}

// pullRequests lists those whose review policies change. Their verdicts need the forge's reviews and checks, and are not predicted.
func (d *diff) pullRequests(link *ci.Repo) {
	for _, p := range d.before.Pulls(link) {
		if p.State.Ended() {
			continue
		}
		name := pullName(link, p.Number)
		change := d.reviewChange(link, p.Base)
		governed := slices.ContainsFunc(d.after.Links(link), func(r *ci.Repo) bool { return len(reviewPolicies(d.after, r, p.Base)) > 0 })
		switch {
		case change == "":
		case governed:
			d.add(link.Tenant, state.EffectChanges, "pull request", name, "it is evaluated again, because %s", change)
		default:
			d.add(link.Tenant, state.EffectEnds, "pull request", name, "no review policy applies any more, so the merge queue will not merge it")
		}
	}
}

func pullName(link *ci.Repo, number int) string { return fmt.Sprintf("%s#%d", link.Name, number) }

// reviewChange describes how a link's review policies for a branch change, or returns "".
func (d *diff) reviewChange(link *ci.Repo, branch string) string {
	before := reviewPolicies(d.before, link, branch)
	after := reviewPolicies(d.after, link, branch)
	if slices.Equal(before, after) {
		return ""
	}
	return fmt.Sprintf("the review policies of %s change from %s to %s", branch, listOrNone(before), listOrNone(after))
}

func reviewPolicies(v *state.View, link *ci.Repo, branch string) (names []string) {
	if v.Repo(link.ID) == nil || link.Forge == "" { // plain git has no pull requests
		return nil
	}
	for _, p := range branchpolicy.Select(v.Policies(link.Tenant), link, branch) {
		names = append(names, p.String())
	}
	return names
}
