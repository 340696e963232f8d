package registryproxy

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

func coordinator(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	s := httptest.NewUnstartedServer(handler)
	s.EnableHTTP2 = true
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// echo answers with what it has received.
func echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	w.Header().Set("Location", "https://"+r.Host+"/v2/next?a=b")
	fmt.Fprintf(w, "%s %s attempt=%v tenant=%v auth=%v %s", r.Method, r.URL, r.Header[ci.HeaderRegistryAttempt],
		r.Header[ci.HeaderRegistryTenant], r.Header["Authorization"], body)
}

func open(t *testing.T, file string, coordinators ...string) *Endpoint {
	t.Helper()
	if file == "" {
		file = filepath.Join(t.TempDir(), "registry.json")
	}
	e, err := Open(Config{
		File: file, Coordinators: func() []string { return coordinators }, Log: slog.New(slog.DiscardHandler),
		TLS: func() *tls.Config { return &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}} },
	})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = e.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return e
}

// send returns the status and the body of the response to a request that claims to be another tenant's.
func send(t *testing.T, l ci.RegistryLogin, method, path, body string) (string, http.Header) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+l.Registry+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	req.SetBasicAuth(l.Username, l.Password)
	req.Header.Set(ci.HeaderRegistryTenant, "other")
	req.Header.Set(ci.HeaderRegistryAttempt, "other")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	data, _ := io.ReadAll(res.Body)
	return fmt.Sprint(res.StatusCode, " ", string(data)), res.Header
}

func TestForwarding(t *testing.T) {
	t.Parallel()
	e := open(t, "", coordinator(t, echo))
	attempt, tenant := e.ForAttempt("a1").Login(), e.ForTenant("shop").Login()
	borrowed, unique := tenant, buildjob.UniqueTag("v1", "a1")
	borrowed.Password = attempt.Password
	for _, c := range []struct {
		login              ci.RegistryLogin
		method, path, want string
	}{
		{attempt, "PATCH", "/v2/shop/a/blobs/uploads/?x=1", "200 PATCH /v2/shop/a/blobs/uploads/?x=1 attempt=[a1] tenant=[] auth=[] data"},
		{tenant, "GET", "/v2/shop/a/manifests/1", "200 GET /v2/shop/a/manifests/1 attempt=[] tenant=[shop] auth=[] "},
		{attempt, "PUT", "/v2/shop/a/manifests/" + unique, "200 PUT /v2/shop/a/manifests/v1 "},
		{attempt, "GET", "/v2/shop/a/manifests/" + unique, "200 GET /v2/shop/a/manifests/" + unique},
		{attempt, "GET", "/v2/", "200 "},
		{borrowed, "GET", "/v2/shop/a/manifests/1", "401 "},
		{ci.RegistryLogin{Registry: e.Addr()}, "GET", "/v2/", "401 "},
		{attempt, "POST", "/slipway.v1.AgentService/Register", "404 "},
		{attempt, "POST", "/v2/../slipway.v1.AgentService/Register", "404 "},
		{attempt, "POST", "/v2/%2e%2e/slipway.v1.AgentService/Register", "404 "},
	} {
		got, header := send(t, c.login, c.method, c.path, "data")
		if location := header.Get("Location"); !strings.HasPrefix(got, c.want) || location != "" && location != "/v2/next?a=b" {
			t.Errorf("%s %s: got %q and the location %q, want %q", c.method, c.path, got, location, c.want)
		}
	}
}

func TestLoginsSurviveARestart(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "registry.json")
	first := open(t, file)
	want := first.ForAttempt("a1").Login()
	first.Close()
	if got := open(t, file).ForAttempt("a1").Login(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := open(t, file).ForAttempt("a1").Login(); got.Registry == want.Registry || got.Password != want.Password {
		t.Errorf("with its port taken, the endpoint has the login %+v", got)
	}
	if open(t, "").ForAttempt("a1").Login().Password == want.Password {
		t.Error("another agent has the same password")
	}
}

func TestFailover(t *testing.T) {
	t.Parallel()
	free, err := freeport.Reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	dead, good := free[0], coordinator(t, echo)
	behind := coordinator(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	for _, c := range []struct {
		coordinators []string
		body         string
		want         []string // the ends of consecutive responses
	}{
		{[]string{dead, behind, good}, "", []string{"auth=[] "}},
		{[]string{dead, good}, "layer", []string{"auth=[] layer"}},
		{[]string{behind, good}, "layer", []string{"503 ", "auth=[] layer"}}, // a body cannot be sent twice
		{[]string{dead}, "", []string{"connection refused\"}]}\n"}},
		{nil, "", []string{"no coordinator is known\"}]}\n"}},
	} {
		login := open(t, "", c.coordinators...).ForAttempt("a1").Login()
		for _, want := range c.want {
			if got, _ := send(t, login, "PUT", "/v2/shop/a/blobs/uploads/1", c.body); !strings.HasSuffix(got, want) {
				t.Errorf("%+v: got %q, want %q", c, got, want)
			}
		}
	}
}

func TestResolve(t *testing.T) {
	t.Parallel()
	access := open(t, "", coordinator(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.Header.Get(ci.HeaderRegistryTenant) + r.URL.Path {
		case "shop/v2/shop/a/manifests/1":
			w.Header().Set("Docker-Content-Digest", "sha256:01")
		case "shop/v2/other/a/manifests/1":
			refuse(w, http.StatusForbidden, "DENIED", "the reason")
		case "shop/v2/shop/absent/manifests/1":
			refuse(w, http.StatusNotFound, "MANIFEST_UNKNOWN", "the reason")
		default:
			refuse(w, http.StatusInternalServerError, "UNKNOWN", "the reason")
		}
	})).ForTenant("shop")
	if digest, err := access.Resolve(t.Context(), "shop/a", "1"); digest != "sha256:01" || err != nil {
		t.Errorf("got %s, %v", digest, err)
	}
	for repository, want := range map[string]ci.Kind{"other/a": ci.Forbidden, "shop/absent": ci.NotFound, "shop/broken": ci.Unavailable} {
		if _, err := access.Resolve(t.Context(), repository, "1"); ci.KindOf(err) != want || !strings.HasSuffix(err.Error(), "the reason") {
			t.Errorf("%s: %v", repository, err)
		}
	}
}
