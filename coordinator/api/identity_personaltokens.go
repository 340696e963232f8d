package api

import (
	"context"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultPersonalTTL = 30 * 24 * time.Hour
	maxPersonalTTL     = 365 * 24 * time.Hour
)

type personalTokenService struct{ a *API }

func newPersonalToken(name string) (token ci.Session, secret string) {
	secret = ci.PersonalTokenPrefix + id.Secret(tokenBytes)
	return ci.Session{ID: ci.TokenID(id.New()), Hash: id.Hash(secret), Kind: ci.SessionPersonal, Name: name}, secret
}

// CreatePersonalToken creates a token that acts as the caller.
func (s personalTokenService) CreatePersonalToken(ctx context.Context, req *pb.CreatePersonalTokenRequest) (*pb.CreatePersonalTokenResponse, error) {
	who := s.a.cfg.Caller(ctx)
	session, err := who.account()
	if err != nil {
		return nil, err
	}
	token, secret := newPersonalToken(strings.TrimSpace(req.GetName()))
	token.User, token.Role = session.User, ci.Role(req.GetRole())
	switch {
	case token.Name == "" || len(token.Name) > maxLabel:
		return nil, ci.FieldErrorf(ci.Invalid, "name", "a personal token needs a name of at most %d bytes", maxLabel)
	case token.Role != "" && !token.Role.Valid():
		return nil, ci.FieldErrorf(ci.Invalid, "role", "there is no role %q; use viewer, member or admin", token.Role)
	case req.GetTenant() != "":
		t, err := s.a.tenant(ctx, req.GetTenant())
		if err != nil {
			return nil, err
		}
		token.Tenant = t.ID
	}
	ttl := defaultPersonalTTL
	if req.GetTtlSeconds() != 0 {
		if ttl, err = durationInRange("ttl_seconds", req.GetTtlSeconds(), time.Second, maxPersonalTTL); err != nil {
			return nil, err
		}
	}
	// A stolen token must not be able to renew itself.
	if left := time.Until(session.ExpiresAt).Truncate(time.Second); session.Kind == ci.SessionPersonal && ttl > left {
		if req.GetTtlSeconds() != 0 {
			return nil, ci.FieldErrorf(ci.Invalid, "ttl_seconds",
				"the new token cannot outlast the one that creates it, which expires in %s; create it in the web UI", left)
		}
		ttl = left
	}
	if err := s.a.propose(ctx, "", &state.CreateSession{Session: token, TTL: ttl}); err != nil {
		return nil, err
	}
	created, err := s.a.storedSession(token.Hash)
	if err != nil {
		return nil, err
	}
	return &pb.CreatePersonalTokenResponse{Token: wire.PersonalToken(created), Secret: secret}, nil
}

func (s personalTokenService) own(ctx context.Context) ([]*ci.Session, error) {
	session, err := s.a.cfg.Caller(ctx).account()
	if err != nil {
		return nil, err
	}
	return s.a.cfg.Store.View().Sessions(session.User, ci.SessionPersonal), nil
}

// ListPersonalTokens lists the caller's tokens.
func (s personalTokenService) ListPersonalTokens(ctx context.Context, _ *pb.ListPersonalTokensRequest) (*pb.ListPersonalTokensResponse, error) {
	tokens, err := s.own(ctx)
	if err != nil {
		return nil, err
	}
	res := &pb.ListPersonalTokensResponse{}
	for _, t := range tokens {
		if time.Now().Before(t.ExpiresAt) {
			res.Tokens = append(res.Tokens, wire.PersonalToken(t))
		}
	}
	return res, nil
}

// RevokePersonalToken revokes one of the caller's tokens.
func (s personalTokenService) RevokePersonalToken(ctx context.Context, req *pb.RevokePersonalTokenRequest) (*pb.RevokePersonalTokenResponse, error) {
	tokens, err := s.own(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range tokens {
		if strings.EqualFold(string(t.ID), req.GetId()) {
			return &pb.RevokePersonalTokenResponse{}, s.a.propose(ctx, "", &state.EndSession{Hash: t.Hash})
		}
	}
	return nil, ci.FieldErrorf(ci.NotFound, "id", "there is no personal token %q; `slipway user token ls` lists their ids", req.GetId())
}
