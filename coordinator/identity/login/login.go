// Package login signs browsers in: through OpenID Connect, GitHub OAuth or a
// one-time link. It serves the endpoints under /auth/ that signin.proto describes,
// and presents a session cookie to the API as a bearer token.
//
// A sign-in in progress lives in a cookie of the browser and a finished one in the
// replicated state, so any coordinator can serve any request.
package login

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// sessionTTL is short because only a sign-in refreshes a user's groups.
	sessionTTL = 24 * time.Hour
	// localSessionTTL is longer: a local user has no groups, and needs an administrator for a new link.
	localSessionTTL = 30 * 24 * time.Hour
	// providerTimeout bounds all calls to a provider for one request.
	providerTimeout = 20 * time.Second
	secretBytes     = 32
	maxNext         = 2000 // bytes; it must fit a cookie
)

// Vault encrypts client secrets.
type Vault interface {
	Seal(ctx context.Context, tenant ci.TenantID, purpose string, plaintext []byte) (ci.Sealed, error)
	Open(ctx context.Context, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error)
}

// Config is what a Service needs.
type Config struct {
	View     func() *state.View
	Proposer state.Proposer
	Vault    Vault
	// PublicURL is where browsers reach the cluster, without a trailing slash.
	PublicURL string
	// Ready returns why the state cannot be used yet, or nil.
	Ready func() error
	// CatchUp waits until the local state is as new as the leader's. It is optional.
	CatchUp func(context.Context) error
	// Refused audits a failed sign-in.
	Refused func(ctx context.Context, principal, why string)
}

// Service signs browsers in.
type Service struct {
	cfg    Config
	client *http.Client

	mu         sync.Mutex
	discovered map[string]*discovery // by issuer
}

// New returns a service.
func New(cfg Config) *Service {
	transport := httptransport.New(&http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}) // sign-ins are rare
	return &Service{cfg: cfg, client: &http.Client{Transport: transport, Timeout: providerTimeout}, discovered: map[string]*discovery{}}
}

// PublicURL returns where browsers reach the cluster.
func (s *Service) PublicURL() string { return s.cfg.PublicURL }

// Wrap serves /auth/, and passes every other request to api with its session
// cookie as the bearer token.
func (s *Service) Wrap(api http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /auth/login/{provider}", s.endpoint(s.begin))
	mux.Handle("GET /auth/callback/{provider}", s.endpoint(s.finish))
	mux.Handle("GET /auth/link", s.endpoint(s.redeemLink))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/auth/") {
			mux.ServeHTTP(w, r)
			return
		}
		api.ServeHTTP(w, s.withSession(w, r))
	})
}

// failure is a sign-in that did not succeed. The sign-in page explains its code;
// the cause goes to the log only.
type failure struct {
	code  string
	cause error
}

// The codes that signin.proto documents.
const (
	codeDenied      = "denied"
	codeExpired     = "expired"
	codeLinkInvalid = "link_invalid"
	codeNotAllowed  = "not_allowed"
	codeGroups      = "groups"
	codeRemoved     = "removed"
	codeLinked      = "linked"
	codeProvider    = "provider"
	codeInsecure    = "insecure"
	codeUnavailable = "unavailable"
)

func fail(code, format string, args ...any) *failure {
	return &failure{code, ci.Errorf(ci.Unauthenticated, format, args...)}
}

// exchange is one request to an endpoint under /auth/.
type exchange struct {
	w       http.ResponseWriter
	r       *http.Request
	cookies jar
	next    string // where the browser goes after the sign-in
}

// endpoint turns a step of a sign-in, which returns where to redirect, into a handler.
func (s *Service) endpoint(step func(context.Context, *exchange) (string, *failure)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Referrer-Policy", "no-referrer")
		if r.Method == http.MethodHead {
			return // a link checker must not use up a one-time link
		}
		ctx, cancel := context.WithTimeout(r.Context(), providerTimeout)
		defer cancel()
		x := &exchange{w: w, r: r, cookies: s.jar(r), next: localPath(r.URL.Query().Get("next"))}
		var to string
		var failed *failure
		switch err := s.cfg.Ready(); {
		case err != nil:
			failed = &failure{codeUnavailable, err}
		case !x.cookies.usable:
			failed = fail(codeInsecure, "sign-in needs HTTPS; behind a proxy, set public_url to the https:// address")
		default:
			to, failed = step(ctx, x)
		}
		if failed != nil {
			s.cfg.Refused(ctx, "address "+hostOf(r.RemoteAddr), failed.code+": "+failed.cause.Error())
			to = "/signin?" + url.Values{"error": {failed.code}, "next": {x.next}}.Encode()
		}
		// Not http.Redirect: it cleans the path, which can turn a checked one into another.
		w.Header().Set("Location", to)
		w.WriteHeader(http.StatusSeeOther)
	})
}

// localPath returns next if it is a path on this origin, and "/" otherwise.
// Browsers read a backslash as a slash and skip control characters.
func localPath(next string) string {
	odd := strings.ContainsFunc(next, func(r rune) bool { return r < ' ' || r == 0x7f || r == '\\' })
	if odd || len(next) > maxNext || !strings.HasPrefix(next, "/") || strings.HasPrefix(next, "//") {
		return "/"
	}
	return next
}

// newSession returns a browser session and the secret for its cookie.
func newSession() (session ci.Session, secret string) {
	secret = ci.SessionPrefix + id.Secret(secretBytes)
	return ci.Session{ID: ci.TokenID(id.New()), Hash: id.Hash(secret), Kind: ci.SessionBrowser}, secret
}

func (s *Service) redeemLink(ctx context.Context, x *exchange) (string, *failure) {
	hash := id.Hash(x.r.URL.Query().Get("code"))
	if s.cfg.CatchUp != nil && s.cfg.View().Session(hash, time.Now()) == nil {
		_ = s.cfg.CatchUp(ctx) // the link may be new; without a leader, the local state decides
	}
	if link := s.cfg.View().Session(hash, time.Now()); link == nil || link.Kind != ci.SessionLink {
		if s.signedIn(x) != "" {
			return x.next, nil // the user has opened the link a second time
		}
		return "", fail(codeLinkInvalid, "the sign-in link is unknown, used or expired")
	}
	session, secret := newSession()
	if failed := s.propose(ctx, ci.System, &state.ExchangeSession{From: hash, Session: session, TTL: localSessionTTL}); failed != nil {
		return "", failed
	}
	x.cookies.set(x.w, sessionCookie, secret, localSessionTTL)
	return x.next, nil
}

// signedIn returns the name of the user whose session the request carries, or "".
func (s *Service) signedIn(x *exchange) string {
	session := s.cfg.View().Session(id.Hash(x.cookies.get(x.r, sessionCookie)), time.Now())
	if session == nil || session.Kind != ci.SessionBrowser {
		return ""
	}
	return session.User
}
