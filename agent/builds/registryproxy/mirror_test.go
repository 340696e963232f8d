package registryproxy

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
)

func TestUnconfirmedTagsComeLast(t *testing.T) {
	t.Parallel()
	e := open(t, "", coordinator(t, func(w http.ResponseWriter, _ *http.Request) { mirrorref.SetWarning(w.Header(), "an outage") }))
	for name, c := range map[string]struct {
		address, client string
		status          int
	}{
		"before Docker Hub":          {mirrorref.HubAddress, "docker", http.StatusNotFound},
		"after Docker Hub":           {mirrorref.HubFallbackAddress, "docker", http.StatusOK},
		"a pull that can move a tag": {mirrorref.HubFallbackAddress, "docker UpstreamClient(" + mirrorref.ConfirmedOnly + ")", http.StatusNotFound},
	} {
		req := httptest.NewRequestWithContext(t.Context(), http.MethodHead, "http://"+c.address+"/v2/a/manifests/1", nil)
		req.Header.Set("User-Agent", c.client)
		res := httptest.NewRecorder()
		e.server.Handler.ServeHTTP(res, req)
		if res.Code != c.status {
			t.Errorf("%s: got %d, want %d", name, res.Code, c.status)
		}
	}
}

func TestMirrorRequests(t *testing.T) {
	t.Parallel()
	working := open(t, "", coordinator(t, echo))
	older := open(t, "", coordinator(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	configured := open(t, "", coordinator(t, echo))
	configured.hasHubMirror = func(context.Context) bool { return true }
	const hub, named = "http://" + mirrorref.HubAddress + "/v2/", "http://127.0.0.1" + mirrorPrefix
	for name, c := range map[string]struct {
		endpoint    *Endpoint
		method, url string
		status      int
		body        string
	}{
		"Hub's address has no tenants": {working, "GET", hub + "shop/a/manifests/1?ns=x", 200, "GET /mirror/docker.io/shop/a/manifests/1 attempt=[] tenant=[] auth=[]"},
		"the mirror's name":            {working, "GET", named + "a.test/b/manifests/1", 200, "GET /mirror/a.test/b/manifests/1 attempt=[] tenant=[] auth=[]"},
		"a push":                       {working, "PUT", hub + "shop/a/manifests/1", 405, "read-only"},
		"another path":                 {working, "GET", hub + "%2e%2e/%2e%2e/v2/shop/a/manifests/1", 404, "UNSUPPORTED"},
		"an older coordinator":         {older, "GET", hub + "a/manifests/1", 404, "NAME_UNKNOWN"},
		"no coordinator":               {open(t, ""), "GET", hub + "a/manifests/1", 404, "NAME_UNKNOWN"},
		"the host's own mirror":        {configured, "HEAD", named + "docker.io/a/b/manifests/1", 404, ""},
		"beside the host's own mirror": {configured, "HEAD", named + "a.test/b/manifests/1", 200, ""},
	} {
		req := httptest.NewRequestWithContext(t.Context(), c.method, c.url, nil)
		if !forHub(req) {
			login := c.endpoint.ForAttempt("a1").Login()
			req.SetBasicAuth(login.Username, login.Password)
		}
		res := httptest.NewRecorder()
		c.endpoint.server.Handler.ServeHTTP(res, req)
		if res.Code != c.status || !strings.Contains(res.Body.String(), c.body) {
			t.Errorf("%s: got %d %s", name, res.Code, res.Body)
		}
	}
}
