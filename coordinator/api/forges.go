package api

import (
	"cmp"
	"context"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// forgeService serves ForgeService.
type forgeService struct{ a *API }

// AddForge verifies and stores a forge.
func (s forgeService) AddForge(ctx context.Context, req *pb.AddForgeRequest) (*pb.AddForgeResponse, error) {
	app := req.GetAppId() != ""
	if app != (req.GetAppPrivateKey() != "") || app && req.GetToken() != "" {
		return nil, ci.FieldErrorf(ci.Invalid, "app_id", "give either a token, or an App ID with its private key")
	}
	appID, err := strconv.ParseInt(cmp.Or(req.GetAppId(), "0"), 10, 64)
	if err != nil || app && appID <= 0 {
		return nil, ci.FieldErrorf(ci.Invalid, "app_id", "the App ID is the number on the App's settings page, not %q", ci.Cut(req.GetAppId(), 40))
	}
	name := cmp.Or(req.GetName(), req.GetKind())
	defer s.a.editing.lock("forge", name)()
	before := s.a.cfg.Store.View()
	caCertificates := req.GetCaCertificates()
	var current *pb.Forge
	old := before.Forge(name)
	if old != nil {
		current = s.message(old)
	}
	what := "forge " + ci.Cut(name, maxLabel)
	err = cmp.Or(checkNew(req.GetCreateOnly(), old != nil, what), checkUnchanged(req.GetBase(), current, forgeAccount, what))
	if err != nil {
		return nil, err
	}
	if req.GetBase() != nil {
		caCertificates = cmp.Or(caCertificates, old.CACert)
	}
	f, err := s.a.cfg.Links.AddForge(ctx, links.ForgeRequest{
		Actor: s.a.cfg.Caller(ctx).Actor, Name: req.GetName(), Kind: req.GetKind(), URL: req.GetUrl(), CACert: caCertificates,
		AppID: appID, Credential: cmp.Or(req.GetToken(), req.GetAppPrivateKey()), WebhookSecret: req.GetWebhookSecret(),
	})
	if err != nil {
		return nil, err
	}
	return &pb.AddForgeResponse{Forge: s.message(f), Changed: new(before.Forge(f.Name) != s.a.cfg.Store.View().Forge(f.Name))}, nil
}

// forgeAccount returns the server and the account of a forge's credentials.
func forgeAccount(m *pb.Forge) *pb.Forge {
	return &pb.Forge{Kind: m.GetKind(), Url: m.GetUrl(), Account: m.GetAccount(), AppId: m.GetAppId()}
}

// ListForges lists the forges.
func (s forgeService) ListForges(context.Context, *pb.ListForgesRequest) (*pb.ListForgesResponse, error) {
	res := &pb.ListForgesResponse{}
	for _, f := range s.a.cfg.Store.View().Forges() {
		res.Forges = append(res.Forges, s.message(f))
	}
	return res, nil
}

// RemoveForge removes a forge that no repository uses.
func (s forgeService) RemoveForge(ctx context.Context, req *pb.RemoveForgeRequest) (*pb.RemoveForgeResponse, error) {
	defer s.a.editing.lock("forge", req.GetName())()
	if err := s.a.propose(ctx, "", &state.RemoveForge{Forge: ci.Cut(req.GetName(), maxName)}); err != nil {
		return nil, err
	}
	return &pb.RemoveForgeResponse{}, nil
}

func (s forgeService) message(f *ci.Forge) *pb.Forge {
	m := &pb.Forge{Name: f.Name, Kind: f.Kind, Url: f.URL, Account: f.Account, WebhookUrl: s.a.cfg.Links.HookURL(f.Name)}
	if f.AppID != 0 {
		m.AppId = strconv.FormatInt(f.AppID, 10)
	}
	return m
}

// withWebhooks routes deliveries past the API's token check and size limit: they carry
// a signature, and have a limit of their own.
func (a *API) withWebhooks(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, links.HookPath) {
			a.cfg.Webhooks.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// rateLimitService serves RateLimitService.
type rateLimitService struct{ a *API }

// ListRateLimits lists the budgets of the links that the caller can see.
func (s rateLimitService) ListRateLimits(ctx context.Context, _ *pb.ListRateLimitsRequest) (*pb.ListRateLimitsResponse, error) {
	res, v, who := &pb.ListRateLimitsResponse{}, s.a.cfg.Store.View(), s.a.cfg.Caller(ctx)
	for _, b := range s.a.cfg.Links.Budgets() {
		m := &pb.RateLimit{
			Name: valid(path.Join(b.Forge, b.Account)), Forge: b.Forge, Warning: valid(b.Warning()),
			Requests: int32(b.Requests), RequestsLeft: int32(b.RequestsLeft), Writes: int32(b.Writes), WritesLeft: int32(b.WritesLeft),
		}
		if !b.Reset.IsZero() {
			m.ResetsAt = timestamppb.New(b.Reset.Round(time.Minute))
		}
		for _, id := range b.Links {
			link := v.Repo(id)
			if link != nil && who.sees(link.Tenant) {
				m.Repos = append(m.Repos, string(id))
			}
		}
		if len(m.Repos) > 0 {
			res.RateLimits = append(res.RateLimits, m)
		}
	}
	return res, nil
}
