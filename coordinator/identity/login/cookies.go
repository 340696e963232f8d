package login

import (
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	sessionCookie = "slipway_session"
	attemptCookie = "slipway_signin"
)

// jar names and sets cookies for one request.
type jar struct {
	usable  bool // the connection is encrypted or stays on the machine
	secure  bool
	cluster string
}

func (s *Service) jar(r *http.Request) jar {
	secure := r.TLS != nil || strings.HasPrefix(s.cfg.PublicURL, "https://")
	return jar{usable: secure || loopback(hostOf(r.Host)), secure: secure, cluster: s.cfg.View().Cluster().ID}
}

// name returns a cookie's name. The __Host- prefix keeps sibling domains from
// setting it, but needs HTTPS. Browsers share cookies between the ports of
// localhost, so the name there tells clusters apart.
func (j jar) name(base string) string {
	if j.secure {
		return "__Host-" + base
	}
	return base + "_" + j.cluster
}

func (j jar) get(r *http.Request, base string) string {
	c, err := r.Cookie(j.name(base))
	if err != nil || !j.usable {
		return ""
	}
	return c.Value
}

// set sets a cookie, or deletes it if ttl is negative. Lax, unlike Strict, sends
// the cookie when the user follows a link from a forge or returns from a provider.
func (j jar) set(w http.ResponseWriter, base, value string, ttl time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name: j.name(base), Value: value, Path: "/", MaxAge: int(ttl.Seconds()),
		Secure: j.secure, HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
}

// withSession returns the request with its session cookie as the bearer token.
// Everything behind it, including a leader that gets the request forwarded, then
// handles one kind of credential.
func (s *Service) withSession(w http.ResponseWriter, r *http.Request) *http.Request {
	if r.Header.Get("Cookie") == "" || r.Header.Get("Authorization") != "" || !sameOrigin(r) {
		return r
	}
	cookies := s.jar(r)
	secret := cookies.get(r, sessionCookie)
	if !strings.HasPrefix(secret, ci.SessionPrefix) {
		return r
	}
	if r.URL.Path == slipwayv1connect.SessionServiceSignOutProcedure && r.Method == http.MethodPost {
		cookies.set(w, sessionCookie, "", -time.Second)
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+secret)
	return r
}

var crossOrigin = http.NewCrossOriginProtection()

// sameOrigin reports whether a request may use the session. SameSite does not
// stop another port or a sibling domain, such as a service that Slipway hosts.
// From another origin only a navigation by GET passes, whose answer the other
// page cannot read.
func sameOrigin(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "", "none", "same-origin":
		return crossOrigin.Check(r) == nil
	}
	return r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Dest") == "document"
}

func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return strings.Trim(address, "[]")
}

func loopback(host string) bool {
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
