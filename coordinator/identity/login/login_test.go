package login

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/identity/login/logintest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

// site is a Service in front of an API that echoes the Authorization header.
type site struct {
	*statetest.Proposer
	t       *testing.T
	store   *state.Store
	service *Service
	handler http.Handler
	url     string
}

func (*site) Seal(_ context.Context, _ ci.TenantID, purpose string, plaintext []byte) (ci.Sealed, error) {
	return ci.Sealed{Key: purpose, Data: plaintext}, nil
}

func (*site) Open(_ context.Context, _ ci.TenantID, purpose string, sealed ci.Sealed) ([]byte, error) {
	if sealed.Key != purpose {
		return nil, fmt.Errorf("sealed for %q, opened for %q", sealed.Key, purpose)
	}
	return sealed.Data, nil
}

func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{t: t, store: state.New()}
	s.Proposer = &statetest.Proposer{Store: s.store, Stamp: statetest.Clock(func() ci.ClusterTime { return 0 })}
	server := httptest.NewUnstartedServer(nil)
	s.url = "http://" + server.Listener.Addr().String()
	s.service = New(Config{
		View: s.store.View, Proposer: s, Vault: s, PublicURL: s.url, Ready: func() error { return nil },
		Refused: func(_ context.Context, _, why string) { t.Log("refused:", why) },
	})
	s.handler = s.service.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("Authorization")) }))
	server.Config.Handler = s.handler
	server.Start()
	t.Cleanup(server.Close)
	s.do(&state.InitCluster{ID: "c1"})
	return s
}

func (s *site) do(op state.Op) {
	s.t.Helper()
	if _, err := s.Propose(s.t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) add(p ci.Provider, at logintest.Provider) {
	s.t.Helper()
	p.URL, p.ClientID = at.Issuer, at.ClientID
	if err := s.service.Prepare(s.t.Context(), &p, at.ClientSecret); err != nil {
		s.t.Fatal(err)
	}
	s.do(&state.SetProvider{Provider: p})
}

func (s *site) link(user string) string {
	code := id.Secret(secretBytes)
	s.do(&state.CreateSignInLink{Link: ci.Session{ID: "l", Hash: id.Hash(code), User: user}, TTL: time.Hour})
	return "/auth/link?code=" + code
}

// outcome returns the error code of the page at which a sign-in ended, or else the user of its session.
func (s *site) outcome(page logintest.Page) string {
	if session := s.store.View().Session(id.Hash(strings.TrimPrefix(page.Body, "Bearer ")), time.Now()); session != nil && page.URL.Path != "/signin" {
		return session.User
	}
	return page.URL.Query().Get("error")
}

func (s *site) expect(want string, page logintest.Page) {
	s.t.Helper()
	if got := s.outcome(page); got != want {
		s.t.Errorf("the sign-in ended at %s with %q, want %q", page.URL, got, want)
	}
}

func TestGitHub(t *testing.T) {
	t.Parallel()
	s, github := newSite(t), logintest.StartGitHub(t)
	s.add(ci.Provider{Name: "gh", Kind: ci.ProviderGitHub, AllowedGroups: []string{"ACME"}}, github.Provider)
	signIn := func(user logintest.GitHubUser) logintest.Page {
		github.SignInAs(user)
		return logintest.NewBrowser(t).Open(s.url + "/auth/login/gh?next=" + url.QueryEscape("/runs/r?step=a"))
	}
	octo := logintest.GitHubUser{ID: 7, Login: "Octo", Orgs: []string{"Acme"}}
	for i := range 150 {
		octo.Teams = append(octo.Teams, fmt.Sprint("Acme/team-", i))
	}
	page := signIn(octo)
	s.expect("octo", page)
	u := s.store.View().User("octo")
	if page.URL.RequestURI() != "/runs/r?step=a" || len(u.Groups) != 151 || !slices.Contains(u.Groups, "gh:acme/team-149") ||
		!slices.Equal(u.Accounts, []ci.ForgeAccount{{URL: github.Issuer, ID: "7", Login: "Octo"}}) {
		t.Errorf("at %s as %+v", page.URL, u)
	}
	s.expect("octo-2", signIn(logintest.GitHubUser{ID: 8, Login: "octo", Orgs: octo.Orgs}))
	s.expect(codeDenied, signIn(logintest.GitHubUser{}))
	s.expect(codeNotAllowed, signIn(logintest.GitHubUser{ID: 9, Login: "outsider"}))
	s.expect(codeNotAllowed, signIn(logintest.GitHubUser{ID: 7, Login: "Octo"}))
	if _, active := s.store.View().Rights("octo", time.Now()); active || s.store.View().User("outsider") != nil {
		t.Error("a user outside the allowed groups is active or stored")
	}
	s.do(&state.RemoveUser{User: "octo"})
	s.expect(codeRemoved, signIn(octo))
	s.add(ci.Provider{Name: "gh", Kind: ci.ProviderGitHub}, logintest.Provider{Issuer: github.Issuer, ClientID: github.ClientID, ClientSecret: "wrong"})
	s.expect(codeProvider, signIn(octo))
}

func TestGitHubAPIRoot(t *testing.T) {
	t.Parallel()
	for site, want := range map[string]string{
		gitHubCom: "https://api.github.com", "https://acme.ghe.com": "https://api.acme.ghe.com", "https://git.example": "https://git.example/api/v3",
	} {
		if got := (gitHub{url: site}).api(); got != want {
			t.Errorf("%s: %s", site, got)
		}
	}
}

func TestLinkAccount(t *testing.T) {
	t.Parallel()
	s, github := newSite(t), logintest.StartGitHub(t)
	s.add(ci.Provider{Name: "gh", Kind: ci.ProviderGitHub}, github.Provider)
	github.SignInAs(logintest.GitHubUser{ID: 7, Login: "octo"})
	ann, bob := logintest.NewBrowser(t), logintest.NewBrowser(t)
	s.expect(codeExpired, ann.Open(s.url+"/auth/login/gh?link=1"))
	ann.Open(s.url + s.link("ann"))
	bob.Open(s.url + s.link("bob"))
	s.expect("ann", ann.Open(s.url+"/auth/login/gh?link=1"))
	s.expect(codeLinked, bob.Open(s.url+"/auth/login/gh?link=1"))
	if u := s.store.View().UserByAccount(github.Issuer, "7"); u == nil || u.Name != "ann" {
		t.Errorf("the account belongs to %+v", u)
	}
}

// A callback counts only in the browser that began the sign-in.
func TestCallbackInAnotherBrowser(t *testing.T) {
	t.Parallel()
	s, github := newSite(t), logintest.StartGitHub(t)
	s.add(ci.Provider{Name: "gh", Kind: ci.ProviderGitHub}, github.Provider)
	github.SignInAs(logintest.GitHubUser{ID: 7, Login: "octo"})
	begin := func() (b *logintest.Browser, callback *url.URL) {
		b = logintest.NewBrowser(t)
		b.Client.CheckRedirect = func(next *http.Request, _ []*http.Request) error {
			if callback = next.URL; strings.HasPrefix(next.URL.Path, "/auth/callback/") {
				return http.ErrUseLastResponse
			}
			return nil
		}
		b.Open(s.url + "/auth/login/gh")
		b.Client.CheckRedirect = nil
		return b, callback
	}
	first, callback := begin()
	second, _ := begin()
	s.expect(codeExpired, logintest.NewBrowser(t).Open(callback.String()))
	s.expect(codeExpired, second.Open(callback.String()))
	s.expect("octo", first.Open(callback.String()))
	s.expect(codeExpired, first.Open(callback.String()))
}

func TestOneTimeLink(t *testing.T) {
	t.Parallel()
	s, b := newSite(t), logintest.NewBrowser(t)
	link := s.url + s.link("ann")
	b.Do(http.MethodHead, link, "")
	s.expect("ann", b.Open(link))
	s.expect("ann", b.Open(link))
	s.expect(codeLinkInvalid, logintest.NewBrowser(t).Open(link))
	b.Call(s.url, "SessionService/SignOut", "{}")
	if page := b.Open(s.url); page.Body != "" {
		t.Errorf("the cookie outlives the sign-out: %s", page.Body)
	}
}

func TestCookieAttributes(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	open := func(origin string) *http.Response {
		w := httptest.NewRecorder()
		s.handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, origin+s.link("ann"), nil))
		return w.Result()
	}
	if res := open("http://ci.example"); len(res.Cookies()) > 0 || !strings.Contains(res.Header.Get("Location"), codeInsecure) {
		t.Errorf("over plain HTTP: %v", res.Header)
	}
	check := func(origin, name string, secure bool) {
		t.Helper()
		c := open(origin).Cookies()
		if len(c) != 1 || c[0].Name != name || c[0].Secure != secure || !c[0].HttpOnly || c[0].SameSite != http.SameSiteLaxMode || c[0].Path != "/" {
			t.Errorf("%s: %v", origin, c)
		}
	}
	check("http://localhost:7070", "slipway_session_c1", false)
	check("https://ci.example", "__Host-slipway_session", true)
	s.service.cfg.PublicURL = "https://ci.example" // behind a proxy that terminates TLS
	check("http://10.0.0.1:7070", "__Host-slipway_session", true)
}

func TestOtherOriginsCannotUseTheSession(t *testing.T) {
	t.Parallel()
	s, b := newSite(t), logintest.NewBrowser(t)
	b.Open(s.url + s.link("ann"))
	for _, c := range []struct {
		method string
		header []string
		passes bool
	}{
		{"POST", []string{"Sec-Fetch-Site", "same-origin"}, true},
		{"POST", []string{"Origin", s.url}, true},
		{"POST", []string{"Origin", "http://other.example"}, false},
		{"POST", []string{"Sec-Fetch-Site", "same-site"}, false},
		{"POST", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}, false},
		{"GET", []string{"Sec-Fetch-Site", "same-site", "Sec-Fetch-Dest", "script"}, false},
		{"GET", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}, true},
	} {
		if page := b.Do(c.method, s.url+"/slipway.v1.RunService/CancelRun", "", c.header...); (page.Body != "") != c.passes {
			t.Errorf("%s with %v carries %q", c.method, c.header, page.Body)
		}
	}
}

func TestPrepareRefuses(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for want, p := range map[string]ci.Provider{
		"--allow-group":      {Kind: ci.ProviderGitHub},
		"Workspace domain":   {Kind: ci.ProviderOIDC, URL: googleIssuer},
		"must use https":     {Kind: ci.ProviderGitHub, URL: "http://git.example"},
		"must look like":     {Kind: ci.ProviderGitHub, URL: "git.example"},
		"use oidc or github": {Kind: "saml"},
		"discovery":          {Kind: ci.ProviderOIDC, URL: s.url},
	} {
		p.ClientID = "c"
		if err := s.service.Prepare(t.Context(), &p, "secret"); ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", p, err, want)
		}
	}
}

func FuzzLocalPath(f *testing.F) {
	for _, next := range []string{"/runs/r?a=b#c", "//other.example", `/\other.example`, "/\t/other.example", "https://other.example", "javascript:1", ""} {
		f.Add(next)
	}
	f.Fuzz(func(t *testing.T, next string) {
		asBrowser := strings.NewReplacer(`\`, "/", "\t", "", "\n", "", "\r", "").Replace(localPath(next))
		if !strings.HasPrefix(asBrowser, "/") || strings.HasPrefix(asBrowser, "//") {
			t.Errorf("%q leaves the origin as %q", next, asBrowser)
		}
	})
}
