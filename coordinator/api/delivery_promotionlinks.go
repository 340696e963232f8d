package api

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// renderGates renders the verdict on a release, with the services and verifications that its conditions refer to.
func (a *API) renderGates(ctx context.Context, v *state.View, verdict policy.Verdict, name, release string) *pb.Verdict {
	out := renderVerdict(verdict)
	for i, c := range verdict.Conditions {
		m := out.GetConditions()[i]
		for awaited := range strings.FieldsSeq(c.Awaited) {
			releases := v.Releases(awaited)
			if len(releases) > 0 && a.cfg.Caller(ctx).sees(releases[0].Tenant) {
				m.AwaitedServices = append(m.AwaitedServices, awaited)
			}
		}
		if c.Upstream == "" {
			continue
		}
		p := verification(v.ServicePromotions(name), service.Key{Service: name, Environment: c.Upstream}, release)
		if p != nil {
			m.VerifiedAt = timeIfSet(p.FinishedAt)
			m.VerifyRun = string(p.VerifyRun.ID)
			m.VerifyPromotion = p.ID
		}
	}
	return out
}

// verification returns the first promotion that took a release to a key successfully, or nil.
func verification(list []*promotion.Promotion, k service.Key, release string) (first *promotion.Promotion) {
	for _, p := range list {
		matches := p.Key == k && p.Release == release && p.State == promotion.Succeeded
		if matches && (first == nil || p.FinishedAt.Before(first.FinishedAt)) {
			first = p
		}
	}
	return first
}

// awaitedBy returns Promotion.awaited_by. One empty entry stands for all tenants that the caller cannot see.
func awaitedBy(v interface{ OpenPromotions() []*promotion.Promotion }, p *promotion.Promotion, sees func(ci.TenantID) bool) (list []*pb.WaitingPromotion) {
	if p.State.Final() || p.Key.Sandbox != "" {
		return nil
	}
	awaits := func(c policy.Condition) bool {
		return !c.Met && slices.Contains(strings.Fields(c.Awaited), p.Key.Service)
	}
	hidden := false
	for _, other := range v.OpenPromotions() {
		neighbor := other.Key.Environment == p.Key.Environment && other.Key.Service != p.Key.Service
		switch {
		case !neighbor || !slices.ContainsFunc(other.Decision.Verdict.Conditions, awaits):
		case sees(other.Tenant):
			list = append(list, &pb.WaitingPromotion{Id: other.ID, Service: other.Key.Service, Release: other.ReleaseName()})
		default:
			hidden = true
		}
	}
	if hidden {
		list = append(list, &pb.WaitingPromotion{})
	}
	return list
}

// shippedPulls returns Promotion.pull_requests.
func shippedPulls(v *state.View, p *promotion.Promotion, r *service.Release) (links []*pb.ConditionLink) {
	repo := v.Repo(r.Repo)
	if repo == nil || repo.WebURL == "" || v.Forge(repo.Forge) == nil {
		return nil
	}
	commits := []string{p.Commit}
	for _, c := range p.Decision.Changes.Commits {
		commits = append(commits, c.SHA)
	}
	for _, number := range v.MergedPulls(repo, commits) {
		links = append(links, &pb.ConditionLink{Text: fmt.Sprint("#", number), Url: pullPage(v, repo, number)})
	}
	return links
}

// dependenciesFirst moves what waits for another service behind what does not.
func dependenciesFirst(items []*pb.Attention) {
	rank := func(item *pb.Attention) (n int) {
		for _, c := range item.GetPromotion().GetVerdict().GetConditions() {
			if c.GetGate() == string(policy.GateDependency) && !c.GetMet() {
				n++
			}
		}
		return n
	}
	slices.SortStableFunc(items, func(a, b *pb.Attention) int { return rank(a) - rank(b) })
}
