package proxy

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

const challengePath = "/.well-known/acme-challenge/"

var challengeToken = lazyregexp.New(`^[A-Za-z0-9_-]{16,256}$`)

// certificate picks that of the service, or else that of its environment. Health checks send no
// server name, and get the certificate of any environment.
func (s *server) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	rs := s.routes.Load()
	if host := rs.virtualHost(hostName(hello.ServerName)); host != nil {
		if cert := host.certificate(); cert != nil {
			return cert, nil
		}
		environment := host[0].route.Key.Environment
		if cert := rs.certificates[environment]; cert != nil {
			return cert, nil
		}
		return nil, errors.New("environment " + environment + " has no certificate")
	}
	for _, e := range rs.environments {
		if cert := rs.certificates[e]; cert != nil && (hello.ServerName == "" || hello.SupportsCertificate(cert) == nil) {
			return cert, nil
		}
	}
	return nil, errors.New("no environment has a certificate for this name")
}

// misdirected reports whether a request came over a connection with another tenant's certificate. Browsers reuse a
// connection for every name that its certificate covers, and that must keep working within a tenant.
func (rs *routes) misdirected(req *http.Request, name string, host virtualHost) bool {
	if req.TLS == nil || req.TLS.ServerName == name {
		return false
	}
	dialed := rs.virtualHost(hostName(req.TLS.ServerName))
	return dialed.certificate() != nil && dialed[0].route.Tenant != host[0].route.Tenant
}

// answerChallenge answers an HTTP-01 challenge for a host with `tls: auto`. The answer follows from the token and is
// valid only for the cluster's account, so hosts need not learn of each order.
func answerChallenge(w http.ResponseWriter, req *http.Request, host virtualHost) bool {
	token, ok := strings.CutPrefix(req.URL.Path, challengePath)
	if !ok || !challengeToken.MatchString(token) {
		return false
	}
	i := slices.IndexFunc(host, func(s *site) bool { return s.Thumbprint != "" })
	if i < 0 {
		return false
	}
	w.Header().Set("Content-Type", "text/plain")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	fmt.Fprint(w, token, ".", host[i].Thumbprint)
	return true
}

// needsRedirect reports whether a client has used plain HTTP and can use HTTPS instead.
func (s *server) needsRedirect(rs *routes, req *http.Request, name string, host virtualHost) bool {
	token, challenge := strings.CutPrefix(req.URL.Path, challengePath)
	if challenge && challengeToken.MatchString(token) || !strings.HasPrefix(req.URL.Path, "/") && req.URL.Path != "" {
		return false
	}
	if scheme := s.forwardedScheme(req); scheme != "" {
		return scheme == "http" || scheme == "ws" // the load balancer has the certificate
	}
	if req.TLS != nil {
		return false
	}
	shared := rs.certificates[host[0].route.Key.Environment]
	return host.certificate() != nil || shared != nil && shared.Leaf.VerifyHostname(name) == nil
}

var forwardedProto = regexp.MustCompile(`(?i)(?:^|[;,\s])proto="?(\w+)`)

// forwardedScheme returns the scheme that the client of a trusted load balancer has used, or "".
func (s *server) forwardedScheme(req *http.Request) string {
	if !s.trusts(req.RemoteAddr) {
		return ""
	}
	header := func(name string) string {
		if !s.settings.trustsHeader(name) {
			return ""
		}
		return req.Header.Get(name)
	}
	scheme, _, _ := strings.Cut(header("X-Forwarded-Proto"), ",")
	if m := forwardedProto.FindStringSubmatch(header("Forwarded")); scheme == "" && m != nil {
		scheme = m[1]
	}
	return strings.ToLower(strings.TrimSpace(scheme))
}

// redirect sends a client to HTTPS. One that has named this proxy's HTTP port gets its HTTPS port.
// Any other has come through a load balancer or a port mapping, and gets the standard port.
func (s *server) redirect(w http.ResponseWriter, req *http.Request, name string) {
	if _, port, err := net.SplitHostPort(req.Host); err == nil && port == strconv.Itoa(s.ports.HTTP) && s.ports.HTTPS != 443 {
		name += ":" + strconv.Itoa(s.ports.HTTPS)
	}
	w.Header().Set("Location", "https://"+name+req.URL.RequestURI())
	http.Error(w, "slipway: this service uses HTTPS", http.StatusPermanentRedirect)
}
