package api

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/identity/logincode"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// SignIn is the browser's side of signing in.
type SignIn interface {
	// Wrap serves /auth/, and turns session cookies into bearer tokens for api.
	Wrap(api http.Handler) http.Handler
	// PublicURL returns where browsers reach the cluster.
	PublicURL() string
	// RedirectURL returns the redirect URI to register with a provider.
	RedirectURL(provider string) string
	// Prepare validates a provider, fills in its defaults and seals its client secret.
	Prepare(ctx context.Context, p *ci.Provider, clientSecret string) error
}

// mountSignIn mounts the services for users and self-service.
func (a *API) mountSignIn(mux *serviceMux, opts []connect.HandlerOption) {
	mux.mount(slipwayv1connect.NewMemberServiceHandler(memberService{a}, opts...))
	mux.mount(slipwayv1connect.NewTenantServiceHandler(tenantService{a}, opts...))
	mux.mount(slipwayv1connect.NewDomainServiceHandler(domainService{a}, opts...))
	mux.mount(slipwayv1connect.NewCertificateServiceHandler(certificateService{a}, opts...))
	a.mountSetup(mux, opts)
	mux.mount(slipwayv1connect.NewSessionServiceHandler(sessionService{a}, opts...))
	mux.mount(slipwayv1connect.NewPersonalTokenServiceHandler(personalTokenService{a}, opts...))
	mux.mount(slipwayv1connect.NewUserServiceHandler(userService{a}, opts...))
	mux.mount(slipwayv1connect.NewProviderServiceHandler(providerService{a}, opts...))
}

// approvalTTL is how long the CLI has to redeem an approved login.
const approvalTTL = 5 * time.Minute

type sessionService struct{ a *API }

// ListSignInOptions lists the providers for the sign-in page.
func (s sessionService) ListSignInOptions(context.Context, *pb.ListSignInOptionsRequest) (*pb.ListSignInOptionsResponse, error) {
	res := &pb.ListSignInOptionsResponse{PublicUrl: s.a.cfg.SignIn.PublicURL()}
	for _, p := range s.a.cfg.Store.View().Providers() {
		res.Options = append(res.Options, &pb.SignInOption{
			Name: p.Name, DisplayName: p.DisplayName, Kind: string(p.Kind), LoginUrl: "/auth/login/" + p.Name, LinksAccount: p.Forge,
		})
	}
	return res, nil
}

// GetCurrentUser returns the caller and the caller's roles.
func (s sessionService) GetCurrentUser(ctx context.Context, _ *pb.GetCurrentUserRequest) (*pb.GetCurrentUserResponse, error) {
	v, who := s.a.cfg.Store.View(), s.a.cfg.Caller(ctx)
	res := &pb.GetCurrentUserResponse{Actor: who.Actor.String(), ClusterRole: string(who.roleIn("")), Credential: "token"}
	for _, t := range v.Tenants() {
		if role := who.roleIn(t.ID); role != "" {
			res.Tenants = append(res.Tenants, &pb.TenantRole{Tenant: string(t.ID), Role: string(role)})
		}
	}
	if session := who.session(); session != nil {
		if u := v.User(session.User); u != nil {
			res.User = wire.User(u)
		}
		res.Credential, res.ExpiresAt = string(session.Kind), timestamppb.New(session.ExpiresAt)
		_, err := who.account()
		res.CanCreateTenant = err == nil && v.CheckCreateTenant(session.User, time.Now()) == nil
	}
	return res, nil
}

// SignOut revokes the credential of the call.
func (s sessionService) SignOut(ctx context.Context, _ *pb.SignOutRequest) (*pb.SignOutResponse, error) {
	session := s.a.cfg.Caller(ctx).session()
	if session == nil {
		return nil, ci.Errorf(ci.Invalid, "an API token cannot sign out; revoke it with `slipway token revoke`")
	}
	return &pb.SignOutResponse{}, s.a.propose(ctx, "", &state.EndSession{Hash: session.Hash})
}

// approvalHash is the key of an approval. No bearer token has that hash and a kind that authenticates.
func approvalHash(code string) string { return id.Hash("login " + code) }

// ApproveLogin lets the CLI that shows the code act as the caller.
func (s sessionService) ApproveLogin(ctx context.Context, req *pb.ApproveLoginRequest) (*pb.ApproveLoginResponse, error) {
	session := s.a.cfg.Caller(ctx).session()
	if session == nil || session.Kind != ci.SessionBrowser { // or a stolen token could renew itself
		return nil, ci.Errorf(ci.Forbidden, "only a user in a browser can approve a login")
	}
	code, err := logincode.Parse(req.GetCode())
	if err != nil {
		return nil, err
	}
	approval := ci.Session{ID: ci.TokenID(id.New()), Hash: approvalHash(code), Kind: ci.SessionApproval, User: session.User}
	return &pb.ApproveLoginResponse{}, s.a.propose(ctx, "", &state.CreateSession{Session: approval, TTL: approvalTTL})
}

// RedeemLogin exchanges an approved login for a personal token.
func (s sessionService) RedeemLogin(ctx context.Context, req *pb.RedeemLoginRequest) (*pb.RedeemLoginResponse, error) {
	approval := s.a.cfg.Store.View().Session(approvalHash(logincode.For(req.GetVerifier())), time.Now())
	if approval == nil {
		return &pb.RedeemLoginResponse{Pending: true}, nil
	}
	token, secret := newPersonalToken(cmp.Or(ci.Cut(strings.TrimSpace(req.GetName()), maxLabel), "slipway login"))
	op := &state.ExchangeSession{From: approval.Hash, Session: token, TTL: defaultPersonalTTL}
	if _, err := s.a.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op}); err != nil {
		return nil, err
	}
	created, err := s.a.storedSession(token.Hash)
	if err != nil {
		return nil, err
	}
	return &pb.RedeemLoginResponse{Secret: secret, User: created.User, ExpiresAt: timestamppb.New(created.ExpiresAt)}, nil
}

// storedSession returns a session that this call has just created.
func (a *API) storedSession(hash string) (*ci.Session, error) {
	if s := a.cfg.Store.View().Session(hash, time.Time{}); s != nil {
		return s, nil
	}
	return nil, ci.Errorf(ci.Conflict, "the credential was revoked as soon as it was created")
}
