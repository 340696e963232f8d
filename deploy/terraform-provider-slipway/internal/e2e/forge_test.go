//go:build e2e

package e2e

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

// forgeURL is not on loopback, because a runner's container could not reach such a forge.
const forgeURL = "http://gitea.test"

// startFleetWithForge returns a fleet whose HTTP proxy plays a Gitea without jobs.
func startFleetWithForge(t *testing.T) *fleet {
	mux := http.NewServeMux()
	for pattern, answer := range map[string]string{
		"/api/v1/user": `{"id": 1, "login": "slipway"}`, "/api/v1/version": `{"version": "1.25.5"}`, "/api/v1/orgs/acme/actions/": "{}",
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, answer) })
	}
	proxy := httptest.NewServer(mux)
	t.Cleanup(proxy.Close)
	f := startFleet(t, 1, "HTTP_PROXY="+proxy.URL)
	f.pipe("token", "forge", "add", "gitea", "--url", forgeURL)
	return f
}
