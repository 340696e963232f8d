package preview

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/branchpolicy"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// Settle makes the commands that were proposed so far part of the original state, so that they have no effects.
func (c *Copy) Settle() { c.original = c.current }

// Plan returns the effects on all tenants, and the gates that the proposed commands drop.
//
// A gate counts as dropped even if another one still holds. Terraform plans each resource alone and applies them
// concurrently, so the other gate may be dropped by the same apply.
func (c *Copy) Plan(ctx context.Context) (effects, dropped []state.Dependent) {
	everyTenant := func(ci.TenantID) bool { return true }
	d := c.compare(everyTenant)
	d.dropped = c.compare(everyTenant)

	// A plan has a preview for each resource, and gates may read from a forge.
	sameLinks := slices.Equal(d.before.Repos(), d.after.Repos())
	affected := slices.DeleteFunc(d.before.OpenPromotions(), func(p *promotion.Promotion) bool {
		return sameLinks && d.after.Promotion(p.ID) == p && d.before.GateInputs(p) == d.after.GateInputs(p)
	})
	d.all(ctx, c, affected)
	d.dropped.ungatedServices()
	d.dropped.ungatedPullRequests()
	return d.result(), d.dropped.result()
}

// dropGate records, in a plan, that a promotion waits for less.
func (d *diff) dropGate(p *promotion.Promotion, effect state.Effect, format string, args ...any) {
	if d.dropped != nil {
		d.dropped.addPromotion(p, effect, format, args...)
	}
}

// openedGates returns the unmet conditions of before that have no counterpart in after. Each policy adds its own.
func openedGates(before, after policy.Verdict) (opened []policy.Condition) {
	remaining := closedGates(after)
	for _, c := range before.Unmet() {
		i := slices.Index(remaining, c.Gate)
		if i < 0 {
			opened = append(opened, c)
		} else {
			remaining = slices.Delete(remaining, i, i+1)
		}
	}
	return opened
}

// ungatedServices lists the services that lose a policy, where they run and where their pipeline can promote them.
func (d *diff) ungatedServices() {
	seen := map[service.Key]bool{}
	for _, s := range d.before.Services() {
		if s.Removing || s.Key.Resource() != "" {
			continue
		}
		environments := []string{s.Key.Environment}
		releases := d.before.Releases(s.Key.Service)
		if len(releases) > 0 {
			environments = append(environments, releases[0].File.Pipeline...)
		}
		for _, name := range environments {
			k := service.Key{Environment: name, Service: s.Key.Service}
			if !seen[k] {
				seen[k] = true
				d.ungatedService(s.Tenant, k)
			}
		}
	}
}

func (d *diff) ungatedService(tenant ci.TenantID, k service.Key) {
	if d.after.Environment(k.Environment) == nil { // nothing can be deployed there
		return
	}
	for _, section := range []struct {
		guards string
		in     func(*policy.Policy) bool
	}{
		{"promotions", func(p *policy.Policy) bool { return p.Promote != nil }},
		{"egress", func(p *policy.Policy) bool { return p.Egress != nil }},
	} {
		selected := func(v *state.View) []*policy.Policy {
			e := v.Environment(k.Environment)
			return slices.DeleteFunc(v.Policies(tenant), func(p *policy.Policy) bool {
				return e == nil || !section.in(p) || !p.Selects(tenant, k.Service, e.Name, string(e.Tier))
			})
		}
		for _, p := range d.lostPolicies(selected(d.before), selected(d.after)) {
			d.add(tenant, state.EffectChanges, "service", k.String(), "%s no longer guards its %s", p, section.guards)
		}
	}
}

// ungatedPullRequests lists the open pull requests that lose a review policy, unless they leave with their last link.
func (d *diff) ungatedPullRequests() {
	for _, link := range d.before.Repos() {
		if len(d.after.Links(link)) == 0 {
			continue
		}
		for _, pull := range d.before.Pulls(link) {
			if pull.State.Ended() {
				continue
			}
			before := branchpolicy.Select(d.before.Policies(link.Tenant), link, pull.Base)
			var after []*policy.Policy
			for _, other := range d.after.Links(link) {
				after = append(after, branchpolicy.Select(d.after.Policies(other.Tenant), other, pull.Base)...)
			}
			for _, p := range d.lostPolicies(before, after) {
				d.add(link.Tenant, state.EffectChanges, "pull request", pullName(link, pull.Number), "%s no longer guards it", p)
			}
		}
	}
}

// lostPolicies returns the policies of before that after lacks. A new policy in after replaces them, as in a rename.
func (d *diff) lostPolicies(before, after []*policy.Policy) []*policy.Policy {
	isNew := func(p *policy.Policy) bool { return d.before.Policy(p.Tenant, p.Name) == nil }
	if slices.ContainsFunc(after, isNew) {
		return nil
	}
	return slices.DeleteFunc(before, func(old *policy.Policy) bool {
		return slices.ContainsFunc(after, func(p *policy.Policy) bool { return p.Tenant == old.Tenant && p.Name == old.Name })
	})
}
