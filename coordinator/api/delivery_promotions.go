package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/paging"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultPromotions = 50
	maxPromotions     = 500
)

// promotionService serves PromotionService.
type promotionService struct{ a *API }

// promoteRequest is what PlanPromotion and Promote have in common.
type promoteRequest interface {
	serviceRequest
	GetRelease() string
	GetBreakGlass() bool
	GetWaiveUnreadable() bool
	GetReason() string
}

// asCaller completes a request for a promotion with the caller's identity.
func (a *API) asCaller(ctx context.Context, req pipeline.Request) (pipeline.Request, error) {
	who := a.cfg.Caller(ctx)
	if req.BreakGlass && who.session() == nil {
		return req, ci.Errorf(ci.Forbidden, "only a signed-in user may use break-glass: run `slipway login`")
	}
	if req.WaiveUnreadable && !who.roleIn(a.cfg.Store.View().ServiceOwner(req.Key.Service)).Covers(ci.RoleAdmin) {
		return req, ci.Errorf(ci.Forbidden, "only an admin of the service's tenant may waive unreadable gates; ask one to repeat the request")
	}
	req.Actor, req.User, req.Note = who.Actor, who.owner(), ci.Cut(req.Note, service.MaxMessage)
	return req, nil
}

// signedIn returns the user of a call that an API token cannot make.
func (a *API) signedIn(ctx context.Context, verb string) (string, error) {
	who := a.cfg.Caller(ctx)
	if who.session() == nil {
		return "", ci.Errorf(ci.Forbidden, "only a signed-in user may %s a promotion, and the call has an API token: run `slipway login`", verb)
	}
	return who.owner(), nil
}

// requestPromotion requests a promotion as the caller. A refusal by its gates is an error.
func (a *API) requestPromotion(ctx context.Context, req pipeline.Request) (*promotion.Promotion, error) {
	req, err := a.asCaller(ctx, req)
	if err != nil {
		return nil, err
	}
	tenant := a.cfg.Store.View().ServiceOwner(req.Key.Service)
	if req.NewRelease != nil {
		tenant = req.NewRelease.Tenant
	}
	if err := a.claimKey(ctx, tenant, keysOfPromotions); err != nil {
		return nil, err
	}
	p, err := a.cfg.Pipelines.Request(ctx, req)
	if err != nil || p.State != promotion.Refused {
		return p, err
	}
	var reasons strings.Builder
	for _, c := range p.Decision.Verdict.Unmet() {
		reasons.WriteString("\n  " + c.Why + " [" + c.Source + "]")
		if c.Remedy != "" {
			reasons.WriteString("; " + c.Remedy)
		}
	}
	return nil, ci.FieldErrorf(ci.Conflict, "gates", "the gates refuse %s:%s", p, &reasons)
}

func (s promotionService) request(ctx context.Context, req promoteRequest) (pipeline.Request, error) {
	v := s.a.cfg.Store.View()
	name, _, err := s.a.findServiceName(ctx, v, req.GetTenant(), req.GetService())
	if err == nil {
		_, err = findEnvironment(v, req.GetEnvironment())
	}
	return pipeline.Request{
		Key: service.Key{Environment: req.GetEnvironment(), Service: name}, Via: promotion.ViaPromote,
		Release: req.GetRelease(), BreakGlass: req.GetBreakGlass(), Note: req.GetReason(), WaiveUnreadable: req.GetWaiveUnreadable(),
	}, err
}

// PlanPromotion evaluates a promotion's gates without requesting it.
func (s promotionService) PlanPromotion(ctx context.Context, req *pb.PlanPromotionRequest) (*pb.PlanPromotionResponse, error) {
	request, err := s.request(ctx, req)
	if err == nil {
		request, err = s.a.asCaller(ctx, request)
	}
	if err != nil {
		return nil, err
	}
	plan, err := s.a.cfg.Pipelines.Plan(ctx, request)
	if err != nil {
		return nil, err
	}
	r, v := plan.Release, s.a.cfg.Store.View()
	res := &pb.PlanPromotionResponse{
		Service: r.Service, Environment: req.GetEnvironment(), Release: r.Name(), Image: cmp.Or(r.Digest, r.Image), Commit: r.Source.SHA,
		Verdict: s.a.renderGates(ctx, v, plan.Verdict, r.Service, r.ID), Deployed: plan.Deployed,
		Changes:  withPulls(v, r, renderChanges(plan.Changes, plan.Diff(v))),
		Warnings: releaseWarnings(v, request.Key, r).texts(), Dependents: s.a.brokenBy(ctx, v, request.Key, r.ID),
	}
	res.Refusal, res.CanBreakGlass = cmp.Or(s.a.cannotOperate(ctx, request.Key), plan.Refusal()), s.a.canBreakGlass(ctx, request)
	res.Ref = valid(pipeline.RefOf(v, r))
	res.ReleaseFailure = pipeline.ResultsOf(v, r.Service).Failure(r.ID)
	res.Warnings = append(res.Warnings, defaultWarning(req, r.Name(), res.GetReleaseFailure())...)
	res.Warnings = append(res.Warnings, planEffects(v, request.Key, plan)...)
	if plan.Open != nil {
		res.Promotion = plan.Open.ID
	}
	return res, nil
}

// defaultWarning warns a caller who has named no release if the default one has failed. Scripts
// repeat such a request after a flaky verification, so it is not refused.
func defaultWarning(req promoteRequest, release, failure string) []string {
	if req.GetRelease() != "" || failure == "" {
		return nil
	}
	return []string{"the newest release, " + release + ", " + failure + "; promote it again only if the cause was outside the release"}
}

// Promote requests a promotion.
func (s promotionService) Promote(ctx context.Context, req *pb.PromoteRequest) (*pb.PromoteResponse, error) {
	request, err := s.request(ctx, req)
	if err != nil {
		return nil, err
	}
	request.IdempotencyKey = req.GetIdempotencyKey()
	before := s.a.cfg.Store.View()
	p, err := s.a.requestPromotion(ctx, request)
	if err != nil {
		return nil, err
	}
	res := &pb.PromoteResponse{Promotion: s.a.renderPromotion(ctx, p)}
	failure := pipeline.ResultsOf(before, p.Key.Service).Failure(p.Release)
	res.Promotion.Warnings = append(res.Promotion.Warnings, defaultWarning(req, p.ReleaseName(), failure)...)
	return res, nil
}

// ListPromotions lists promotions, newest first.
func (s promotionService) ListPromotions(ctx context.Context, req *pb.ListPromotionsRequest) (*pb.ListPromotionsResponse, error) {
	res, version, err := pollView(ctx, s.a, req, func(v *state.View) (*pb.ListPromotionsResponse, error) {
		listed, err := s.a.listFilter(ctx, v, req)
		if err != nil {
			return nil, err
		}
		list := v.OpenPromotions()
		if !req.GetOpen() && !req.GetNeedsApproval() {
			list = nil
			for _, t := range v.Tenants() {
				for _, name := range v.ServiceNames(t.ID) {
					list = append(list, v.ServicePromotions(name)...)
				}
			}
		}
		list = slices.DeleteFunc(list, func(p *promotion.Promotion) bool {
			inInbox := pipeline.NeedsApproval(p) && pipeline.OvertakenBy(v, p) == nil
			return !listed(p.Key, p.Tenant) || req.GetNeedsApproval() && !inInbox ||
				req.GetNeedsReview() && !p.NeedsReview() || cmp.Or(req.GetCommit(), p.Commit) != p.Commit
		})
		slices.SortStableFunc(list, func(a, b *promotion.Promotion) int {
			return cmp.Or(b.CreatedAt.Compare(a.CreatedAt), cmp.Compare(b.Seq, a.Seq))
		})
		res := &pb.ListPromotionsResponse{}
		limit := min(cmp.Or(max(int(req.GetLimit()), 0), defaultPromotions), maxPromotions)
		stub := func(p *promotion.Promotion) proto.Message {
			return &pb.Promotion{Id: p.ID, CreatedAt: timestamppb.New(p.CreatedAt)}
		}
		for _, p := range paging.Select(ctx, list, limit, stub) {
			res.Promotions = append(res.Promotions, s.a.renderPromotion(ctx, p))
		}
		return res, nil
	})
	if err != nil {
		return nil, err
	}
	res.Version = version
	return res, nil
}

func (s promotionService) find(ctx context.Context, id string) (*promotion.Promotion, error) {
	who, p := s.a.cfg.Caller(ctx), s.a.cfg.Store.View().Promotion(strings.TrimSpace(id))
	if p == nil || !who.knows(p.Tenant) {
		return nil, ci.FieldErrorf(ci.NotFound, "id", "there is no promotion %q; `slipway promotion ls` lists them", ci.Cut(id, maxName))
	}
	return p, who.authorize(p.Tenant)
}

// GetPromotion returns one promotion.
func (s promotionService) GetPromotion(ctx context.Context, req *pb.GetPromotionRequest) (*pb.GetPromotionResponse, error) {
	rendered, version, err := pollView(ctx, s.a, req, func(*state.View) (*pb.Promotion, error) {
		p, err := s.find(ctx, req.GetId())
		if err != nil {
			return nil, err
		}
		return s.a.renderPromotion(ctx, p), nil
	})
	return &pb.GetPromotionResponse{Promotion: rendered, Version: version}, err
}

// change applies a caller's action to a promotion and returns the result.
func (s promotionService) change(ctx context.Context, id string, do func(*promotion.Promotion) error) (*pb.Promotion, error) {
	p, err := s.find(ctx, id)
	if err == nil {
		err = do(p)
	}
	if err != nil {
		return nil, err
	}
	return s.a.renderPromotion(ctx, cmp.Or(s.a.cfg.Store.View().Promotion(p.ID), p)), nil
}

// ApprovePromotion adds the caller's approval.
func (s promotionService) ApprovePromotion(ctx context.Context, req *pb.ApprovePromotionRequest) (*pb.ApprovePromotionResponse, error) {
	p, err := s.change(ctx, req.GetId(), func(p *promotion.Promotion) error {
		user, err := s.a.signedIn(ctx, "approve")
		if err != nil {
			return err
		}
		return s.a.cfg.Pipelines.Decide(ctx, p, user, false, req.GetRevision(), req.GetNote())
	})
	return &pb.ApprovePromotionResponse{Promotion: p}, err
}

// RejectPromotion ends a waiting promotion.
func (s promotionService) RejectPromotion(ctx context.Context, req *pb.RejectPromotionRequest) (*pb.RejectPromotionResponse, error) {
	p, err := s.change(ctx, req.GetId(), func(p *promotion.Promotion) error {
		user, err := s.a.signedIn(ctx, "reject")
		if err != nil {
			return err
		}
		return s.a.cfg.Pipelines.Decide(ctx, p, user, true, "", req.GetNote())
	})
	return &pb.RejectPromotionResponse{Promotion: p}, err
}

// CancelPromotion withdraws or stops a promotion.
func (s promotionService) CancelPromotion(ctx context.Context, req *pb.CancelPromotionRequest) (*pb.CancelPromotionResponse, error) {
	p, err := s.change(ctx, req.GetId(), func(p *promotion.Promotion) error {
		who := s.a.cfg.Caller(ctx)
		return s.a.cfg.Pipelines.Cancel(ctx, p, who.Actor, who.roleIn(p.Tenant), ci.Cut(req.GetNote(), service.MaxMessage))
	})
	return &pb.CancelPromotionResponse{Promotion: p}, err
}

// ReviewPromotion records the review of a break-glass promotion.
func (s promotionService) ReviewPromotion(ctx context.Context, req *pb.ReviewPromotionRequest) (*pb.ReviewPromotionResponse, error) {
	p, err := s.change(ctx, req.GetId(), func(p *promotion.Promotion) error {
		user, err := s.a.signedIn(ctx, "review")
		if err != nil {
			return err
		}
		if p.Requester != user { // the state refuses the requester
			if err := s.a.checkSecondPerson(ctx, p.By, "review promotion "+p.ID); err != nil {
				return err
			}
		}
		return s.a.propose(ctx, "", &state.ReviewPromotion{ID: p.ID, User: user, Note: ci.Cut(req.GetNote(), service.MaxMessage)})
	})
	return &pb.ReviewPromotionResponse{Promotion: p}, err
}

// releaseRequest names a release to block or unblock.
type releaseRequest interface {
	GetTenant() string
	GetService() string
	GetRelease() string
	GetReason() string
}

func (s promotionService) setBlock(ctx context.Context, req releaseRequest, unblock bool) (*service.Release, error) {
	v := s.a.cfg.Store.View()
	r, err := s.a.findRelease(ctx, v, req.GetTenant(), req.GetService(), req.GetRelease())
	if err != nil {
		return nil, err
	}
	if req.GetRelease() == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "release", "name a release, such as %s", r.Name())
	}
	role, reason := s.a.cfg.Caller(ctx).roleIn(r.Tenant), ci.Cut(req.GetReason(), service.MaxMessage)
	if !unblock {
		return r, s.a.propose(ctx, "", &state.BlockRelease{Release: r.ID, Reason: reason, Role: role})
	}
	// The state checks each block too, but a refusal must not leave only some of them lifted.
	if err := v.CheckUnblock(r, role, time.Now()); err != nil {
		return nil, err
	}
	for _, b := range v.BlocksOf(r) {
		if err := s.a.propose(ctx, "", &state.BlockRelease{Release: b.Release, Reason: reason, Unblock: true, Role: role}); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// BlockRelease stops a release from being deployed.
func (s promotionService) BlockRelease(ctx context.Context, req *pb.BlockReleaseRequest) (*pb.BlockReleaseResponse, error) {
	r, err := s.setBlock(ctx, req, false)
	if err != nil {
		return nil, err
	}
	return &pb.BlockReleaseResponse{Service: r.Service, Release: r.Name(), Environments: renderRelease(s.a.cfg.Store.View(), r).GetEnvironments()}, nil
}

// UnblockRelease lifts a block.
func (s promotionService) UnblockRelease(ctx context.Context, req *pb.UnblockReleaseRequest) (*pb.UnblockReleaseResponse, error) {
	r, err := s.setBlock(ctx, req, true)
	if err != nil {
		return nil, err
	}
	return &pb.UnblockReleaseResponse{Service: r.Service, Release: r.Name()}, nil
}
