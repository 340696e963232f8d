package login

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/slipway-ci/slipway/shared/ci"
)

// discoveryTTL is how long an issuer's discovery document is cached.
const discoveryTTL = time.Hour

const groupsScope = "groups"

// discovery is an issuer's discovery document and signing keys.
type discovery struct {
	*oidc.Provider
	Scopes    []string `json:"scopes_supported"`
	GraphHost string   `json:"msgraph_host"` // only Entra ID has it
	fetched   time.Time
}

func (s *Service) discover(ctx context.Context, issuer string) (*discovery, error) {
	s.mu.Lock()
	d := s.discovered[issuer]
	s.mu.Unlock()
	if d != nil && time.Since(d.fetched) < discoveryTTL {
		return d, nil
	}
	return s.fetchDiscovery(ctx, issuer)
}

func (s *Service) fetchDiscovery(ctx context.Context, issuer string) (*discovery, error) {
	p, err := oidc.NewProvider(oidc.ClientContext(ctx, s.client), issuer)
	if err != nil {
		return nil, fmt.Errorf("OIDC discovery at %s failed: %s", issuer, ci.Cut(err.Error(), 2*maxText))
	}
	d := &discovery{Provider: p, fetched: time.Now()}
	if err := p.Claims(d); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.discovered[issuer] = d
	return d, nil
}

// checkIssuer returns the issuer as it spells itself. Issuers are compared
// exactly, and they differ in whether they end in a slash.
func (s *Service) checkIssuer(ctx context.Context, issuer string) (string, error) {
	_, err := s.fetchDiscovery(ctx, issuer)
	if err == nil {
		return issuer, nil
	}
	if strings.Contains(err.Error(), "{tenantid}") {
		return "", errors.New("this issuer of Entra ID serves every organization; use https://login.microsoftonline.com/TENANT-ID/v2.0")
	}
	other, hadSlash := strings.CutSuffix(issuer, "/")
	if !hadSlash {
		other += "/"
	}
	if _, otherErr := s.fetchDiscovery(ctx, other); otherErr == nil {
		return other, nil
	}
	return "", err
}

// openID is the OpenID Connect authorization code flow.
type openID struct {
	config    *ci.Provider
	discovery *discovery
	client    *http.Client
}

func (o openID) endpoint() oauth2.Endpoint { return o.discovery.Endpoint() }

func (o openID) scopes() []string {
	scopes := slices.Clone(o.config.Scopes)
	if len(scopes) == 0 {
		scopes = []string{"profile", "email"}
		// Some providers reject a scope that they do not know.
		if slices.Contains(o.discovery.Scopes, groupsScope) {
			scopes = append(scopes, groupsScope)
		}
		if o.discovery.graph() != "" {
			scopes = append(scopes, "User.Read") // for omittedGroups
		}
	}
	if !slices.Contains(scopes, oidc.ScopeOpenID) {
		scopes = slices.Insert(scopes, 0, oidc.ScopeOpenID)
	}
	return scopes
}

func (o openID) identify(ctx context.Context, token *oauth2.Token, nonce string) (identity, error) {
	raw, _ := token.Extra("id_token").(string)
	verified, err := o.discovery.Verifier(&oidc.Config{ClientID: o.config.ClientID}).Verify(ctx, raw)
	if err != nil {
		return identity{}, fmt.Errorf("invalid ID token: %w", err)
	}
	if nonce == "" || verified.Nonce != nonce {
		return identity{}, errors.New("the ID token belongs to another sign-in")
	}
	var signed map[string]any
	if err := verified.Claims(&signed); err != nil {
		return identity{}, err
	}
	claims := map[string]any{}
	// A provider may keep everything but the subject out of the ID token.
	if o.discovery.UserInfoEndpoint() != "" && (signed[o.config.GroupsClaim] == nil || signed["preferred_username"] == nil) {
		info, err := o.discovery.UserInfo(ctx, oauth2.StaticTokenSource(token))
		if err != nil {
			return identity{}, fmt.Errorf("cannot read userinfo: %w", err)
		}
		if info.Subject != verified.Subject {
			return identity{}, errors.New("userinfo describes another subject than the ID token")
		}
		if err := info.Claims(&claims); err != nil {
			return identity{}, err
		}
	}
	maps.DeleteFunc(signed, func(_ string, v any) bool { return v == nil })
	maps.Copy(claims, signed)
	text := func(name string) string { s, _ := claims[name].(string); return s }
	who := identity{
		subject: verified.Subject, login: cmp.Or(text("preferred_username"), text("nickname")),
		displayName: text("name"), email: text("email"), groups: texts(claims[o.config.GroupsClaim]),
	}
	if omitsClaim(claims, o.config.GroupsClaim) {
		who.groups, err = o.omittedGroups(ctx, token)
	}
	return who, err
}

// texts reads a claim that is a list of strings or a single string.
func texts(claim any) (out []string) {
	list, ok := claim.([]any)
	if !ok {
		list = []any{claim}
	}
	for _, item := range list {
		if s, ok := item.(string); ok {
			out = append(out, s)
		}
	}
	return out
}
