//go:build e2e

package zones

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// hubState is how the stand-in for Docker Hub answers.
type hubState string

const (
	hubUp      hubState = "up"
	hubLimited hubState = "limited" // 429 for anonymous requests for manifests
	hubDown    hubState = "down"    // 503 for all requests

	hubPassword = "a-long-password"
	systemRoots = "/etc/ssl/certs/ca-certificates.crt"
)

// fakeHub puts Docker Hub's tokens and faults in front of originAddress.
type fakeHub struct{ state atomic.Value }

// serveHub serves Docker Hub's name, which serveDNS resolves to this process. The tests' mount namespace then trusts only its certificate.
func serveHub(t *testing.T) *fakeHub {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	noError(t, err)
	template := &x509.Certificate{
		DNSNames: []string{"registry-1.docker.io"}, IPAddresses: []net.IP{net.ParseIP(hub)}, NotAfter: time.Now().Add(24 * time.Hour),
	}
	template.Subject.CommonName = "test hub"
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	noError(t, err)
	roots := t.TempDir() + "/roots.pem"
	noError(t, os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), 0o644))
	run(t, "mount", "--bind", roots, systemRoots)
	t.Cleanup(func() { _ = syscall.Unmount(systemRoots, syscall.MNT_DETACH) })

	h := &fakeHub{}
	h.state.Store(hubUp)
	l, err := net.Listen("tcp", hub+":443")
	noError(t, err)
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: h}}
	server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return h
}

func (h *fakeHub) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	state := h.state.Load()
	token, hasToken := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	_, password, _ := r.BasicAuth()
	loggedIn := password == hubPassword || r.PostFormValue("password") == hubPassword
	switch {
	case state == hubDown:
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path == "/token" && loggedIn:
		fmt.Fprint(w, `{"access_token": "user"}`)
	case r.URL.Path == "/token":
		fmt.Fprint(w, `{"access_token": "anonymous"}`)
	case !hasToken:
		w.Header().Set("WWW-Authenticate", `Bearer realm="https://`+r.Host+`/token",service="hub"`)
		w.WriteHeader(http.StatusUnauthorized)
	case state == hubLimited && token == "anonymous" && strings.Contains(r.URL.Path, "/manifests/"):
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprint(w, `{"errors": [{"code": "TOOMANYREQUESTS", "message": "You have reached your pull rate limit."}]}`)
	default:
		httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: originAddress}).ServeHTTP(w, r)
	}
}
