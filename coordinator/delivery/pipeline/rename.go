package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// formerName returns the service that a release would start beside, although the same service file has named both.
// It returns "" once the release's own service has been started at the key, or has received a handover there.
func formerName(v *state.View, k service.Key, r *service.Release) string {
	if r == nil || !hasHistory(r) || k.Sandbox != "" || v.Service(k) != nil {
		return ""
	}
	handover := v.Pipeline(k.Service).Stages[k.Environment].Handover
	switch {
	case handover.To == k.Service && !handover.Done:
		return handover.From
	case handover.To == k.Service || state.Occupies(v, k):
		return ""
	}
	var former *service.Release
	for _, name := range v.ServiceNames(r.Tenant) {
		releases := v.Releases(name)
		i := slices.IndexFunc(releases, hasHistory)
		if name == k.Service || i < 0 {
			continue
		}
		last := releases[i]
		sameFile := last.Path == r.Path && sameSource(v, last, r)
		if sameFile && (former == nil || last.Run > former.Run) && state.Occupies(v, service.Key{Environment: k.Environment, Service: name}) {
			former = last
		}
	}
	if former == nil {
		return ""
	}
	return former.Service
}

// sameSource reports whether two releases are from one linked directory, to which the first one's service still belongs.
func sameSource(v *state.View, a, b *service.Release) bool {
	link := releaseLink(v, b)
	if link == nil {
		return a.Repo == b.Repo || (a.Link != "" && a.Link == b.Link)
	}
	return releaseLink(v, a) == link && v.CheckSource(a.Service, link.ID) == nil
}

// renameGate returns the closed gate of a renamed service's first promotion.
func renameGate(v *state.View, p *promotion.Promotion, former string) policy.Condition {
	k := p.Key
	c := policy.Condition{Gate: policy.GateRename, Source: policy.SourceBuiltIn}
	if v.Pipeline(k.Service).Stages[k.Environment].Handover.To == k.Service {
		c.Why = fmt.Sprintf("%s is stopping, and then hands its data and host names over to %s", former, k.Service)
		return c
	}
	c.Why = fmt.Sprintf("service %s was renamed to %s, which would start in %s without its data and host names", former, k.Service, k.Environment)
	c.Remedy = fmt.Sprintf("a tenant admin can run `slipway service hand-over %[1]s --from %[2]s --service %[3]s`; "+
		"to start a second service instead, run `slipway deploy %[1]s --service %[3]s --release %[4]s`",
		k.Environment, former, k.Service, v.Release(p.Release).Name())
	return c
}

// HandOver applies an op, without its Release, for an admin of the service's tenant. It returns the promotion that will start
// the service. The former name stops immediately, so that promotion must be waiting for nothing else.
func (s *Service) HandOver(ctx context.Context, by ci.Actor, op state.HandOverService) (*promotion.Promotion, error) {
	d, k := s.decider(ctx, op.Key), op.Key
	handover := d.v.Pipeline(k.Service).Stages[k.Environment].Handover
	promotions := d.v.Promotions(k)
	if handover.Done && handover.From == op.From && len(promotions) > 0 {
		return promotions[len(promotions)-1], nil
	}
	var refusal error
	for _, p := range slices.Backward(promotions) {
		if !p.State.Pending() || !closes(p.Decision.Verdict, policy.GateRename) {
			continue
		}
		err := d.checkHandover(p, op.From)
		if err == nil {
			op.Release = p.Release
			return s.startHandover(ctx, by, &op, p)
		}
		if refusal == nil {
			refusal = err
		}
	}
	if refusal != nil {
		return nil, refusal
	}
	if state.Occupies(d.v, k) {
		return nil, ci.Errorf(ci.Conflict, "%s already runs or has data of its own; remove it and its volumes, and promote it again", k)
	}
	return nil, ci.Errorf(ci.NotFound, "no promotion of %s waits for a handover; change `service` in the service file, or run `slipway promote %s --service %s`",
		k, k.Environment, k.Service)
}

// startHandover returns the promotion with its gates evaluated again.
func (s *Service) startHandover(ctx context.Context, by ci.Actor, op *state.HandOverService, p *promotion.Promotion) (*promotion.Promotion, error) {
	err := s.propose(ctx, by, op)
	if err != nil {
		return nil, err
	}
	_, err = s.advance(ctx, p.Key)
	if err != nil {
		s.cfg.Log.DebugContext(ctx, "the promotion did not advance with its handover", "promotion", p.ID, "error", err)
	}
	return cmp.Or(s.cfg.Store.View().Promotion(p.ID), p), nil
}

// checkHandover returns why a handover would not start a promotion, or nil.
func (d decider) checkHandover(p *promotion.Promotion, from string) error {
	former := formerName(d.v, p.Key, d.v.Release(p.Release))
	if former != from {
		return ci.FieldErrorf(ci.Invalid, "from", "the former name of %s is %q, not %q", p.Key, former, ci.Cut(from, 80))
	}
	e, err := d.evaluate(p)
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(e.Verdict.Unmet(), func(c policy.Condition) bool { return c.Gate == policy.GateRename })
	if len(others) > 0 {
		why, _ := explain(others)
		return ci.FieldErrorf(ci.Conflict, "gates", "cannot stop %s yet, because promotion %s of %s could not start: %s", from, p.ID, p, why)
	}
	return nil
}
