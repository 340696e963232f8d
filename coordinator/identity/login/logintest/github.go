package logintest

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/id"
)

// GitHubUser is an account on the GitHub double.
type GitHubUser struct {
	ID    int64
	Login string
	Orgs  []string
	Teams []string // ORG/SLUG
}

// GitHub is a double of GitHub Enterprise Server's web application flow, as
// "Authorizing OAuth apps" in GitHub's documentation describes it, and of the
// three REST endpoints that a sign-in reads.
type GitHub struct {
	Provider

	mu     sync.Mutex
	user   GitHubUser
	codes  map[string]gitHubGrant
	tokens map[string]gitHubGrant
}

type gitHubGrant struct {
	user    GitHubUser
	request url.Values
}

type object = map[string]any

// StartGitHub runs the double until the test ends.
func StartGitHub(t testing.TB) *GitHub {
	t.Helper()
	g := &GitHub{codes: map[string]gitHubGrant{}, tokens: map[string]gitHubGrant{}}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /login/oauth/authorize", g.authorize)
	mux.HandleFunc("POST /login/oauth/access_token", g.accessToken)
	mux.HandleFunc("GET /api/v3/user", g.api)
	mux.HandleFunc("GET /api/v3/user/orgs", g.api)
	mux.HandleFunc("GET /api/v3/user/teams", g.api)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.mu.Lock()
		defer g.mu.Unlock()
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	g.Provider = Provider{Issuer: server.URL, ClientID: "Ov23test", ClientSecret: id.Secret(20)}
	return g
}

// SignInAs sets the account that approves the following authorization requests.
// The zero account declines them.
func (g *GitHub) SignInAs(user GitHubUser) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.user = user
}

func (g *GitHub) authorize(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	if query.Get("client_id") != g.ClientID {
		http.NotFound(w, r)
		return
	}
	answer := url.Values{"state": {query.Get("state")}}
	if g.user.ID == 0 {
		answer.Set("error", "access_denied")
	} else {
		answer.Set("code", id.Secret(16))
		g.codes[answer.Get("code")] = gitHubGrant{g.user, query}
	}
	http.Redirect(w, r, query.Get("redirect_uri")+"?"+answer.Encode(), http.StatusFound)
}

// accessToken reports errors with status 200 and answers as a form, as GitHub
// does for a client that does not ask for JSON.
func (g *GitHub) accessToken(w http.ResponseWriter, r *http.Request) {
	grant, issued := g.codes[r.PostFormValue("code")]
	delete(g.codes, r.PostFormValue("code"))
	challenge := sha256.Sum256([]byte(r.PostFormValue("code_verifier")))
	answer := url.Values{}
	switch {
	case r.PostFormValue("client_id") != g.ClientID || r.PostFormValue("client_secret") != g.ClientSecret:
		answer.Set("error", "incorrect_client_credentials")
	case !issued || grant.request.Get("code_challenge") != base64.RawURLEncoding.EncodeToString(challenge[:]):
		answer.Set("error", "bad_verification_code")
	case r.PostFormValue("redirect_uri") != grant.request.Get("redirect_uri"):
		answer.Set("error", "redirect_uri_mismatch")
	default:
		token := "gho_" + id.Secret(27)
		g.tokens[token] = grant
		answer = url.Values{"access_token": {token}, "scope": {grant.request.Get("scope")}, "token_type": {"bearer"}}
	}
	w.Header().Set("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
	fmt.Fprint(w, answer.Encode())
}

func (g *GitHub) api(w http.ResponseWriter, r *http.Request) {
	grant, ok := g.tokens[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")]
	if !ok {
		http.Error(w, `{"message":"Bad credentials"}`, http.StatusUnauthorized)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	list := []object{}
	switch user := grant.user; {
	case r.URL.Path == "/api/v3/user":
		_ = json.NewEncoder(w).Encode(object{"id": user.ID, "login": user.Login, "name": nil, "email": nil})
		return
	case !strings.Contains(grant.request.Get("scope"), "read:org"):
		http.Error(w, `{"message":"Insufficient scope"}`, http.StatusForbidden)
		return
	case r.URL.Path == "/api/v3/user/orgs":
		for _, org := range user.Orgs {
			list = append(list, object{"login": org})
		}
	default:
		for _, team := range user.Teams {
			org, slug, _ := strings.Cut(team, "/")
			list = append(list, object{"slug": slug, "organization": object{"login": org}})
		}
	}
	size, page := number(r, "per_page", 30), number(r, "page", 1)
	size = min(size, 100)
	if page*size < len(list) {
		w.Header().Set("Link", fmt.Sprintf(`<%s%s?per_page=%d&page=%d>; rel="next"`, g.Issuer, r.URL.Path, size, page+1))
	}
	_ = json.NewEncoder(w).Encode(list[min((page-1)*size, len(list)):min(page*size, len(list))])
}

func number(r *http.Request, name string, fallback int) int {
	if n, err := strconv.Atoi(r.URL.Query().Get(name)); err == nil && n > 0 {
		return n
	}
	return fallback
}
