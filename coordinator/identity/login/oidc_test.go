package login

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/slipway-ci/slipway/coordinator/identity/login/logintest"
	"github.com/slipway-ci/slipway/shared/ci"
)

var issuerKey = sync.OnceValues(func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 2048) })

// issuer is an OIDC provider with the documented habits of a real one. It signs in one user.
type issuer struct {
	name      string         // the issuer, if it is not the server's URL
	discovery map[string]any // additions to the document
	claims    map[string]any
	refuses   string   // a scope
	graph     []string // the answer of Microsoft Graph; nil denies access
}

// start serves the issuer, and sends the site's requests for any host to it.
func (i issuer) start(s *site) logintest.Provider {
	key, err := issuerKey()
	if err != nil {
		s.t.Fatal(err)
	}
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	s.t.Cleanup(server.Close)
	if i.name == "" {
		i.name = server.URL
	}
	s.service.client.Transport = redirectTo(server.Listener.Addr().String())
	serve := func(pattern string, body func(*http.Request) any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if answer := body(r); answer == nil {
				w.WriteHeader(http.StatusForbidden)
			} else if err := json.NewEncoder(w).Encode(answer); err != nil {
				s.t.Error(err)
			}
		})
	}
	serve("/.well-known/openid-configuration", func(*http.Request) any {
		document := map[string]any{
			"issuer": i.name, "authorization_endpoint": server.URL + "/auth", "token_endpoint": server.URL + "/token",
			"jwks_uri": server.URL + "/keys", "userinfo_endpoint": server.URL + "/oidc/userinfo",
		}
		maps.Copy(document, i.discovery)
		return document
	})
	serve("/keys", func(*http.Request) any { return jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: &key.PublicKey}}} })
	serve("/oidc/userinfo", func(*http.Request) any { return map[string]any{"sub": "1"} })
	serve("POST /v1.0/me/getMemberGroups", func(r *http.Request) any {
		if i.graph == nil || r.Header.Get("Authorization") != "Bearer access" {
			return nil
		}
		return map[string]any{"value": i.graph}
	})
	serve("/token", func(r *http.Request) any {
		signer, _ := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: key}, nil)
		standard := map[string]any{"iss": i.name, "aud": "client", "sub": "1", "exp": time.Now().Add(time.Hour).Unix(), "nonce": r.FormValue("code")}
		token, _ := jwt.Signed(signer).Claims(standard).Claims(i.claims).Serialize()
		return map[string]any{"access_token": "access", "token_type": "Bearer", "id_token": token}
	})
	mux.HandleFunc("/auth", func(w http.ResponseWriter, r *http.Request) {
		answer := url.Values{"state": {r.FormValue("state")}, "code": {r.FormValue("nonce")}}
		if slices.Contains(strings.Fields(r.FormValue("scope")), i.refuses) {
			answer = url.Values{"state": answer["state"], "error": {"invalid_scope"}, "error_description": {"Invalid scopes: " + i.refuses}}
		}
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+answer.Encode(), http.StatusFound)
	})
	return logintest.Provider{Issuer: i.name, ClientID: "client", ClientSecret: "secret"}
}

type redirectTo string

func (address redirectTo) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme, r.URL.Host, r.Close = "http", string(address), true
	return http.DefaultTransport.RoundTrip(r)
}

func TestProviderHabits(t *testing.T) {
	t.Parallel()
	entra := map[string]any{"msgraph_host": "graph.microsoft.com"}
	overage := map[string]any{
		"preferred_username": "ada@example.com", "_claim_names": map[string]any{"groups": "src1"},
		"_claim_sources": map[string]any{"src1": map[string]any{"endpoint": "https://retired.invalid/getMemberObjects"}},
	}
	keycloak := map[string]any{"scopes_supported": []string{"openid", "profile", "email", "groups"}}
	mapped := map[string]any{"preferred_username": "ada", "groups": []string{"/platform"}}
	for name, c := range map[string]struct {
		issuer       issuer
		allowed      []string
		want, detail string // the user or the error code, and the groups or the audited cause
	}{
		"Entra ID above 200 groups": {issuer{discovery: entra, claims: overage, graph: []string{"a", "b"}}, nil, "ada", "p:a p:b"},
		"Entra ID without Graph":    {issuer{discovery: entra, claims: overage}, nil, codeGroups, "grant User.Read"},
		"groups kept elsewhere":     {issuer{claims: overage, graph: []string{"a"}}, nil, codeGroups, "send fewer groups"},
		"Keycloak refuses groups":   {issuer{discovery: keycloak, claims: mapped, refuses: "groups"}, nil, "ada", "p:/platform"},
		"Keycloak refuses another":  {issuer{discovery: keycloak, claims: mapped, refuses: "email"}, nil, codeProvider, "Invalid scopes: email"},
		"Google Workspace": {
			issuer{name: googleIssuer, claims: map[string]any{"email": "ada@example.com", "hd": "example.com"}},
			[]string{"example.com"},
			"ada", "p:example.com",
		},
		"personal Google account with a company address": {
			issuer{name: googleIssuer, claims: map[string]any{"email": "ada@example.com"}}, []string{"example.com"}, codeNotAllowed, "none of the groups",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, causes := newSite(t), make(chan string, 1)
			s.service.cfg.Refused = func(_ context.Context, _, why string) { causes <- why }
			s.add(ci.Provider{Name: "p", Kind: ci.ProviderOIDC, AllowedGroups: c.allowed}, c.issuer.start(s))
			s.expect(c.want, logintest.NewBrowser(t).Open(s.url+"/auth/login/p"))
			var got string
			if u := s.store.View().User(c.want); u != nil {
				got = strings.Join(u.Groups, " ")
			} else if len(causes) > 0 {
				got = <-causes
			}
			if !strings.Contains(got, c.detail) {
				t.Errorf("got %q, want %q", got, c.detail)
			}
		})
	}
}

func TestUnrestrictedGoogleKeepsTheDomainInNames(t *testing.T) {
	t.Parallel()
	u, err := identity{subject: "1", email: "ada@gmail.com"}.user(&ci.Provider{Name: "g", Kind: ci.ProviderOIDC, URL: googleIssuer})
	if err != nil || u.Name != "ada-gmail.com" {
		t.Errorf("got %q, %v", u.Name, err)
	}
}
