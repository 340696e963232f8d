package preview

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// gateTimeout is the time after which a preview evaluates no further gates, which may read from a slow forge.
const gateTimeout = 8 * time.Second

func (d *diff) addPromotion(p *promotion.Promotion, effect state.Effect, format string, args ...any) {
	d.add(p.Tenant, effect, "promotion", p.ID, "%s to %s %s", p.ReleaseName(), p.Key, fmt.Sprintf(format, args...))
}

func (d *diff) promotions(ctx context.Context, c *Copy, open []*promotion.Promotion) {
	ctx, cancel := context.WithTimeout(ctx, gateTimeout)
	defer cancel()
	for _, listed := range open {
		old := d.before.Promotion(listed.ID)
		p := d.after.Promotion(listed.ID)
		switch {
		case old == nil:
		case p == nil || p.State == promotion.Canceled:
			d.addPromotion(old, state.EffectEnds, "is canceled")
		case p.State.Final():
			d.addPromotion(p, state.EffectEnds, "ends: %s", p.Message)
		case p.State == promotion.RollingBack && old.State != p.State:
			d.addPromotion(p, state.EffectEnds, "fails its verification, and is rolled back")
		case p.State == promotion.Verifying && p.Version != old.Version:
			d.addPromotion(p, state.EffectEnds, "fails its verification")
		case p.State == promotion.Deploying && d.becomesBlocked(p.Release):
			d.addPromotion(p, state.EffectEnds, "stops rolling out, because its release is blocked")
		case p.State.Active() && old.State.Pending():
			d.addPromotion(p, state.EffectProceeds, "starts")
			d.dropGate(p, state.EffectProceeds, "starts")
		case p.State.Pending() && d.mayAffect(p):
			d.gates(ctx, c, p)
		}
	}
}

// mayAffect spares the forges of other tenants: a caller's change reaches their promotions only through a dependency.
func (d *diff) mayAffect(p *promotion.Promotion) bool {
	isDependency := func(c policy.Condition) bool { return c.Gate == policy.GateDependency }
	return d.visible(p.Tenant) || slices.ContainsFunc(p.Decision.Verdict.Conditions, isDependency)
}

func (d *diff) becomesBlocked(release string) bool {
	r := d.after.Release(release)
	return r != nil && d.before.BlockOf(r) == nil && d.after.BlockOf(r) != nil
}

// evaluate returns the result of a promotion's gates in one of the two states. Both share what was read from the forge.
func (c *Copy) evaluate(ctx context.Context, v *state.View, id string) (pipeline.Evaluation, error) {
	err := ctx.Err()
	if err != nil {
		return pipeline.Evaluation{}, err
	}
	current := c.current
	defer func() { c.current = current }()
	c.current = v
	return c.Pipelines.Evaluate(ctx, v.Promotion(id))
}

// gates compares the gates of a pending promotion.
func (d *diff) gates(ctx context.Context, c *Copy, p *promotion.Promotion) {
	before, failedBefore := c.evaluate(ctx, d.before, p.ID)
	after, failure := c.evaluate(ctx, d.after, p.ID)
	opens := after.Verdict.Open() && !before.Verdict.Open()
	busy := d.after.ActivePromotion(p.Key) != nil
	freed := !busy && d.before.ActivePromotion(p.Key) != nil
	closed := without(closedGates(after.Verdict), closedGates(before.Verdict))
	approved := slices.ContainsFunc(p.Approvals, func(a promotion.Approval) bool { return a.Revision == before.Revision })
	opened := policy.Verdict{Conditions: openedGates(before.Verdict, after.Verdict)}
	if ctx.Err() != nil {
		d.dropGate(p, state.EffectChanges, "may start: its gates could not be evaluated within %s", gateTimeout)
	} else if failure == nil && !opened.Open() {
		d.dropGate(p, state.EffectProceeds, "no longer waits for: %s", opened.Summary())
	}
	switch {
	case ctx.Err() != nil:
		d.addPromotion(p, state.EffectChanges, "may be affected: its gates could not be evaluated within %s; see `slipway promotion show %s`", gateTimeout, p.ID)
	case failure != nil && failedBefore != nil:
	case failure != nil:
		d.addPromotion(p, state.EffectEnds, "fails: %s", failure)
	case opens && busy:
		d.addPromotion(p, state.EffectProceeds, "starts after the current promotion, and no longer waits for: %s", before.Verdict.Summary())
	case opens:
		d.addPromotion(p, state.EffectProceeds, "starts, and no longer waits for: %s", before.Verdict.Summary())
	case after.Verdict.Open() && freed:
		d.addPromotion(p, state.EffectProceeds, "starts, because the promotion before it ends")
	case after.Verdict.Open():
	case approved && before.Revision != after.Revision:
		d.addPromotion(p, state.EffectWaits, "loses its approvals, and waits: %s", after.Verdict.Summary())
	case len(closed) > 0:
		d.addPromotion(p, state.EffectWaits, "waits: %s", after.Verdict.Summary())
	case before.Verdict.Summary() != after.Verdict.Summary():
		d.addPromotion(p, state.EffectChanges, "still waits: %s", after.Verdict.Summary())
	}
}

func closedGates(v policy.Verdict) (gates []policy.Gate) {
	for _, c := range v.Unmet() {
		gates = append(gates, c.Gate)
	}
	return gates
}
