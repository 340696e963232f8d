package login

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/oauth2"

	"github.com/slipway-ci/slipway/coordinator/base/reseal"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxText   = 256  // bytes of a subject, name or group
	maxGroups = 1000 // of one user
	maxName   = 40   // characters of a user's name
)

// Google has no groups claim. Its claim hd names the Workspace domain that manages an
// account; an email address does not prove that.
const (
	googleIssuer = "https://accounts.google.com"
	googleDomain = "hd"
)

// protocol is what differs between kinds of provider.
type protocol interface {
	endpoint() oauth2.Endpoint
	scopes() []string
	identify(ctx context.Context, token *oauth2.Token, nonce string) (identity, error)
}

func (s *Service) protocol(ctx context.Context, p *ci.Provider) (protocol, error) {
	if p.Kind == ci.ProviderGitHub {
		return gitHub{url: p.URL, client: s.client}, nil
	}
	d, err := s.discover(ctx, p.URL)
	if err != nil {
		return nil, err
	}
	return openID{config: p, discovery: d, client: s.client}, nil
}

// identity is what a provider reports about a user.
type identity struct {
	subject, login, displayName, email string
	groups                             []string
}

func (who identity) user(p *ci.Provider) (ci.User, error) {
	switch {
	case who.subject == "" || len(who.subject) > maxText:
		return ci.User{}, ci.Errorf(ci.Invalid, "the subject must have 1 to %d bytes", maxText)
	case len(who.groups) > maxGroups:
		return ci.User{}, ci.Errorf(ci.Invalid, "the user is in %d groups, and the limit is %d; filter them at the provider", len(who.groups), maxGroups)
	}
	local, _, _ := strings.Cut(cmp.Or(who.login, who.email), "@")
	if p.URL == googleIssuer && len(p.AllowedGroups) == 0 {
		local = who.email // an outside account must not take a colleague's name
	}
	u := ci.User{
		Name: userName(local), Provider: p.Name, Issuer: p.URL, Subject: who.subject,
		DisplayName: ci.Cut(who.displayName, maxText), Email: ci.Cut(who.email, maxText),
	}
	for _, g := range who.groups {
		if g != "" && len(g) <= maxText { // a longer one cannot be bound
			u.Groups = append(u.Groups, p.Group(g))
		}
	}
	slices.Sort(u.Groups)
	u.Groups = slices.Compact(u.Groups)
	if p.Forge && who.login != "" {
		u.Accounts = []ci.ForgeAccount{{URL: strings.TrimRight(p.URL, "/"), ID: who.subject, Login: ci.Cut(who.login, maxText)}}
	}
	return u, nil
}

// userName reduces a login to the characters that a user's name may have.
func userName(login string) string {
	name := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '.' || r == '_' {
			return r
		}
		return '-'
	}, strings.ToLower(login))
	return cmp.Or(strings.Trim(name[:min(len(name), maxName)], "-._"), "user")
}

// secretPurpose binds a client secret to the server that may receive it.
func secretPurpose(p *ci.Provider) string { return "sign-in provider " + p.Name + " " + p.URL }

// Prepare validates a provider, fills in its defaults and seals its client secret.
// It reads an OIDC issuer's discovery document, so that a wrong URL fails here and
// not at the first sign-in.
func (s *Service) Prepare(ctx context.Context, p *ci.Provider, clientSecret string) (err error) {
	switch p.Kind {
	case ci.ProviderOIDC:
		if strings.EqualFold(strings.TrimRight(p.URL, "/"), googleIssuer) {
			if len(p.AllowedGroups) == 0 {
				return ci.FieldErrorf(ci.Invalid, "allowed_groups",
					"anyone with a Google account could sign in; name your Workspace domain with --allow-group")
			}
			p.GroupsClaim = cmp.Or(p.GroupsClaim, googleDomain)
		}
		p.GroupsClaim, p.DisplayName = cmp.Or(p.GroupsClaim, "groups"), cmp.Or(p.DisplayName, p.Name)
	case ci.ProviderGitHub:
		p.URL, p.DisplayName, p.Forge = cmp.Or(strings.ToLower(strings.TrimRight(p.URL, "/")), gitHubCom), cmp.Or(p.DisplayName, "GitHub"), true
		if p.GroupsClaim != "" || len(p.Scopes) > 0 {
			return ci.FieldErrorf(ci.Invalid, "scopes", "scopes and a groups claim apply to OIDC providers only")
		}
		if p.URL == gitHubCom && len(p.AllowedGroups) == 0 {
			return ci.FieldErrorf(ci.Invalid, "allowed_groups", "anyone with a github.com account could sign in; name an organization or team with --allow-group")
		}
	default:
		return ci.FieldErrorf(ci.Invalid, "kind", "there is no kind of provider %q; use oidc or github", p.Kind)
	}
	u, err := url.Parse(p.URL)
	switch {
	case err != nil || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return ci.FieldErrorf(ci.Invalid, "url", "the provider's URL must look like https://HOST or https://HOST/PATH")
	case u.Scheme != "https" && (u.Scheme != "http" || !loopback(u.Hostname())):
		return ci.FieldErrorf(ci.Invalid, "url", "the provider's URL must use https, except on localhost")
	case p.ClientID == "" || clientSecret == "":
		return ci.FieldErrorf(ci.Invalid, "client_id", "the provider needs a client ID and a client secret")
	}
	if p.Kind == ci.ProviderOIDC {
		if p.URL, err = s.checkIssuer(ctx, p.URL); err != nil {
			return ci.FieldErrorf(ci.Invalid, "url", "cannot use the issuer: %w", err)
		}
	}
	for i, g := range p.AllowedGroups {
		p.AllowedGroups[i] = p.Group(strings.TrimPrefix(g, p.Name+":"))
	}
	p.ClientSecret, err = s.cfg.Vault.Seal(ctx, "", secretPurpose(p), []byte(clientSecret))
	old := s.cfg.View().Provider(p.Name)
	if err == nil && old != nil {
		reseal.Keep(ctx, s.cfg.Vault, "", secretPurpose(p), &old.ClientSecret, &p.ClientSecret)
	}
	return err
}
