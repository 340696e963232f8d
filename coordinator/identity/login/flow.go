package login

import (
	"context"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/oauth2"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// attemptTTL is how long a user may take at the provider.
const attemptTTL = 10 * time.Minute

// attempt is a sign-in in progress. Its cookie needs no signature: whoever can
// change it controls the browser, and gains only a sign-in as themselves.
type attempt struct {
	Provider string `json:"provider"`
	State    string `json:"state"`
	Nonce    string `json:"nonce"`
	Verifier string `json:"verifier"` // PKCE
	Next     string `json:"next"`
	LinkTo   string `json:"link_to,omitempty"` // the user who links an account
	// NoGroups leaves out the scope groups, which the provider has refused.
	NoGroups bool `json:"no_groups,omitempty"`
}

// begin redirects the browser to the provider.
func (s *Service) begin(ctx context.Context, x *exchange) (string, *failure) {
	p := s.cfg.View().Provider(x.r.PathValue("provider"))
	if p == nil {
		return "", fail(codeProvider, "there is no such provider")
	}
	query := x.r.URL.Query()
	// The provider returns to the public URL, so the attempt's cookie must be set there.
	// The marker prevents a loop behind a proxy that rewrites Host.
	if public, err := url.Parse(s.cfg.PublicURL); err == nil && public.Host != x.r.Host && !query.Has("moved") {
		query.Set("moved", "1")
		return s.cfg.PublicURL + "/auth/login/" + p.Name + "?" + query.Encode(), nil
	}
	a := attempt{Provider: p.Name, Next: x.next}
	if query.Has("link") {
		if a.LinkTo = s.signedIn(x); a.LinkTo == "" {
			return "", fail(codeExpired, "linking an account needs a session")
		}
	}
	return s.authorize(ctx, x, p, a)
}

// authorize stores an attempt in the browser, and returns the provider's address for it.
func (s *Service) authorize(ctx context.Context, x *exchange, p *ci.Provider, a attempt) (string, *failure) {
	proto, err := s.protocol(ctx, p)
	if err != nil {
		return "", &failure{codeProvider, err}
	}
	a.State, a.Nonce, a.Verifier = id.Secret(secretBytes), id.Secret(secretBytes), oauth2.GenerateVerifier()
	raw, _ := json.Marshal(a) // plain data cannot fail
	x.cookies.set(x.w, attemptCookie, base64.RawURLEncoding.EncodeToString(raw), attemptTTL)
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(a.Verifier)}
	if p.Kind == ci.ProviderOIDC {
		options = append(options, oauth2.SetAuthURLParam("nonce", a.Nonce))
	}
	config := s.oauth(p, proto)
	config.Scopes = slices.DeleteFunc(config.Scopes, func(scope string) bool { return a.NoGroups && scope == groupsScope })
	return config.AuthCodeURL(a.State, options...), nil
}

func (s *Service) oauth(p *ci.Provider, proto protocol) *oauth2.Config {
	return &oauth2.Config{ClientID: p.ClientID, Endpoint: proto.endpoint(), Scopes: proto.scopes(), RedirectURL: s.RedirectURL(p.Name)}
}

// RedirectURL returns the redirect URI to register with a provider.
func (s *Service) RedirectURL(provider string) string {
	return s.cfg.PublicURL + "/auth/callback/" + provider
}

// finish handles the browser's return from the provider.
func (s *Service) finish(ctx context.Context, x *exchange) (string, *failure) {
	var a attempt
	query := x.r.URL.Query()
	raw, err := base64.RawURLEncoding.DecodeString(x.cookies.get(x.r, attemptCookie))
	if err != nil || json.Unmarshal(raw, &a) != nil || a.State == "" || a.Provider != x.r.PathValue("provider") ||
		subtle.ConstantTimeCompare([]byte(a.State), []byte(query.Get("state"))) != 1 {
		return "", fail(codeExpired, "the browser has no sign-in in progress with this state")
	}
	x.cookies.set(x.w, attemptCookie, "", -time.Second)
	x.next = localPath(a.Next)
	p := s.cfg.View().Provider(a.Provider)
	detail := ci.Cut(strings.TrimSuffix(query.Get("error")+": "+query.Get("error_description"), ": "), 2*maxText)
	switch reason := query.Get("error"); {
	case p == nil:
		return "", fail(codeProvider, "the provider was removed")
	case reason == "access_denied":
		return "", fail(codeDenied, "provider %s reports %q", p.Name, detail)
	case reason == "invalid_scope" && p.Kind == ci.ProviderOIDC && len(p.Scopes) == 0 && !a.NoGroups:
		// Keycloak lists every scope of the realm, and refuses those that the client lacks.
		a.NoGroups = true
		return s.authorize(ctx, x, p, a)
	case reason != "":
		return "", fail(codeProvider, "provider %s reports %q", p.Name, detail)
	}
	who, err := s.identify(ctx, p, a, query.Get("code"))
	if errors.Is(err, errGroupsOmitted) {
		return "", fail(codeGroups, "provider %s: %w", p.Name, err)
	} else if err != nil {
		return "", fail(codeProvider, "provider %s: %w", p.Name, err)
	}
	user, err := who.user(p)
	if err != nil {
		return "", fail(codeProvider, "provider %s: %w", p.Name, err)
	}
	if a.LinkTo != "" {
		return x.next, s.link(ctx, x, a.LinkTo, user)
	}
	return x.next, s.signIn(ctx, x, p, user)
}

// identify redeems the authorization code. The access token is used here and not kept.
func (s *Service) identify(ctx context.Context, p *ci.Provider, a attempt, code string) (identity, error) {
	proto, err := s.protocol(ctx, p)
	if err != nil {
		return identity{}, err
	}
	secret, err := s.cfg.Vault.Open(ctx, "", secretPurpose(p), p.ClientSecret)
	if err != nil {
		return identity{}, err
	}
	config := s.oauth(p, proto)
	config.ClientSecret = string(secret)
	ctx = context.WithValue(ctx, oauth2.HTTPClient, s.client)
	token, err := config.Exchange(ctx, code, oauth2.VerifierOption(a.Verifier))
	if err != nil {
		return identity{}, err
	}
	return proto.identify(ctx, token, a.Nonce)
}

func (s *Service) signIn(ctx context.Context, x *exchange, p *ci.Provider, user ci.User) *failure {
	if len(p.AllowedGroups) > 0 && !slices.ContainsFunc(user.Groups, func(g string) bool { return slices.Contains(p.AllowedGroups, g) }) {
		if s.cfg.View().UserBySubject(user.Issuer, user.Subject) != nil {
			if failed := s.propose(ctx, ci.System, &state.SignIn{User: user}); failed != nil {
				return failed
			}
		}
		hint := ""
		if p.Kind == ci.ProviderGitHub {
			hint = "; GitHub hides an organization that neither owns nor has approved the OAuth App"
		}
		return fail(codeNotAllowed, "%s is in none of the groups %s%s", user.Name, strings.Join(p.AllowedGroups, ", "), hint)
	}
	session, secret := newSession()
	if failed := s.propose(ctx, ci.System, &state.SignIn{User: user, Session: &session, TTL: sessionTTL}); failed != nil {
		return failed
	}
	x.cookies.set(x.w, sessionCookie, secret, sessionTTL)
	return nil
}

func (s *Service) link(ctx context.Context, x *exchange, to string, proved ci.User) *failure {
	if s.signedIn(x) != to {
		return fail(codeExpired, "the session ended while an account was being linked")
	}
	if len(proved.Accounts) == 0 {
		return fail(codeProvider, "provider %s is not a forge", proved.Provider)
	}
	return s.propose(ctx, ci.Actor{Kind: ci.ActorUser, Name: to}, &state.LinkAccount{User: to, Account: proved.Accounts[0]})
}

func (s *Service) propose(ctx context.Context, actor ci.Actor, op state.Op) *failure {
	_, err := s.cfg.Proposer.Propose(ctx, state.Command{Actor: actor, Op: op})
	refusal, isKnown := errors.AsType[*ci.Error](err)
	switch {
	case err == nil:
		return nil
	case !isKnown:
	case refusal.Field == state.FieldUserRemoved:
		return &failure{codeRemoved, err}
	case refusal.Field == state.FieldAccountLinked:
		return &failure{codeLinked, err}
	case refusal.Kind == ci.NotFound:
		return &failure{codeLinkInvalid, err}
	}
	return &failure{codeUnavailable, err}
}
