package instance

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/service"
)

// framework answers as Django and Rails do in production: it checks the host, then the scheme.
func framework(allowed string, trustsProxy bool, status int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !strings.HasPrefix(r.Host, allowed):
			w.WriteHeader(http.StatusBadRequest)
		case !trustsProxy || r.Header.Get("X-Forwarded-Proto") != "https":
			http.Redirect(w, r, "https://"+r.Host+r.URL.Path, http.StatusMovedPermanently)
		default:
			w.WriteHeader(status)
		}
	}
}

func TestHTTPCheck(t *testing.T) {
	t.Parallel()
	only := func(status int) []service.StatusRange { return []service.StatusRange{{From: status, To: status}} }
	byAddress := func(otherwise int) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasPrefix(r.Host, "127.") || r.Header.Get("X-Forwarded-Proto") != "" {
				w.WriteHeader(otherwise)
			}
		}
	}
	keyed := func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Key") != "k" || r.Header.Get("X-Forwarded-Proto") != "http" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}
	for name, c := range map[string]struct {
		app     http.HandlerFunc
		health  service.Health
		failure string
		warns   bool
	}{
		"custom host":              {app: framework("shop.example", true, 200)},
		"default host":             {app: framework("api.beta.test", true, 200)},
		"localhost":                {app: framework("localhost", true, 200)},
		"unknown host":             {app: framework("other", true, 200), failure: "shop.example, api.beta.test, api, localhost; if"},
		"health.host":              {app: framework("other", true, 200), health: service.Health{Host: "other"}},
		"wrong health.host":        {app: framework("localhost", true, 200), health: service.Health{Host: "other"}, failure: "status 400"},
		"broken behind a redirect": {app: framework("", true, 500), failure: "status 500"},
		"broken on its own host":   {app: framework("api.beta.test", true, 500), failure: "status 500"},
		"always redirected":        {app: framework("", false, 200), warns: true},
		"missing behind redirect":  {app: framework("", true, 404), warns: true},
		"redirect refused":         {app: framework("api", false, 200), health: service.Health{Status: only(200)}, failure: "to HTTPS"},
		"redirect expected":        {app: framework("", false, 200), health: service.Health{Status: only(301)}},
		"other status":             {app: framework("", true, 401), health: service.Health{Status: only(401)}},
		"redirect to a login page": {app: http.RedirectHandler("https://shop.example/login", http.StatusFound).ServeHTTP},
		"refuses every name":       {app: byAddress(404)},
		"fails on every name":      {app: byAddress(500)},
		"headers":                  {app: keyed, health: service.Health{Headers: map[string]string{"X-Key": "k", "X-Forwarded-Proto": "http"}}},
	} {
		var requests atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { requests.Add(1); c.app(w, r) }))
		a := &service.Assignment{Key: apiKey, Config: service.Config{Public: true, Hosts: []string{"shop.example"}, Health: c.health}}
		a.Config.Health.HTTP, a.Config.Health.Timeout = "/up?full=1", time.Minute
		hosts := checkHosts(a, []service.Ingress{{Name: "prod", Domain: "prod.test"}, {Name: "beta", Domain: "beta.test"}})
		check := httpCheck{cfg: &a.Config, address: server.Listener.Addr().String(), hosts: hosts}
		for range 3 {
			requests.Store(0)
			if err := check.run(t.Context()); (err == nil) != (c.failure == "") || !strings.Contains(fmt.Sprint(err), c.failure) {
				t.Errorf("%s: %v, want %q", name, err, c.failure)
			}
			if strings.Contains(check.warning(), "health.status") != c.warns {
				t.Errorf("%s: warning %q", name, check.warning())
			}
		}
		if c.failure == "" && requests.Load() != 1 {
			t.Errorf("%s: a settled check sends %d requests", name, requests.Load())
		}
		server.Close()
	}
}

func TestHealthOptionsAndHints(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	checked := derive(t, "true", "HEALTHCHECK CMD test -e /tmp/ready")
	h := newHost(t)
	serve := func(address string) service.Assignment { return assignment("exec httpd -f -h /tmp -p " + address) }
	loopback, wrongPort, sidePort := serve("127.0.0.1:8080"), serve("3000"), serve("127.0.0.1:8080")
	loopback.Config.Health.TCP, wrongPort.Config.Health.TCP = true, true
	sidePort.Config.Command = []string{"sh", "-c", "httpd -p 127.0.0.1:8080; exec httpd -f -p 9090"}
	sidePort.Config.Health.TCP, sidePort.Config.Health.Port, sidePort.Config.Shm = true, 9090, 128<<20
	ignores, uses, lacks := serve("8080"), serve("8080"), serve("8080")
	ignores.Image, uses.Image, uses.Config.Health.Image, lacks.Config.Health.Image = checked, checked, true, true
	byDefault, plain := serve("8080"), serve("8080")
	byDefault.Image, byDefault.Config.Health.ImageTimeout, plain.Config.Health.ImageTimeout = checked, time.Minute, time.Minute
	redis := assignment(`exec nc -ll -p 8080 -e sh -c 'read -r line; echo "-ERR unknown command"; cat >/dev/null'`)
	redis.Config.Health.HTTP = "/"
	h.assign(loopback, wrongPort, sidePort, ignores, uses, lacks, redis, byDefault, plain)

	h.await(loopback, service.StateStarting, "listens on 127.0.0.1:8080, which only its own container can reach")
	h.await(wrongPort, service.StateStarting, ":3000, and not on port 8080")
	h.await(redis, service.StateStarting, "set `protocol: tcp`")
	h.await(lacks, service.StateFailed, "its image has no HEALTHCHECK")
	if s := h.await(sidePort, service.StateHealthy, ""); !strings.Contains(s.Warnings, "listens on 127.0.0.1:8080") {
		t.Errorf("a check on another port: %+v", s)
	}
	if got := h.sh(sidePort, "grep /dev/shm /proc/mounts"); !strings.Contains(got, "size=131072k") {
		t.Errorf("/dev/shm: %s", got)
	}
	if s := h.await(ignores, service.StateHealthy, ""); s.Warnings != "" {
		t.Errorf("an unused HEALTHCHECK: %+v", s)
	}
	h.await(plain, service.StateHealthy, "")
	h.await(byDefault, service.StateStarting, "the image's HEALTHCHECK, failed")
	h.sh(byDefault, "touch /tmp/ready")
	h.await(byDefault, service.StateHealthy, "")
	h.await(uses, service.StateStarting, "test -e /tmp/ready` failed")
	h.sh(uses, "touch /tmp/ready")
	if s := h.await(uses, service.StateHealthy, ""); s.Warnings != "" {
		t.Errorf("a used HEALTHCHECK: %+v", s)
	}
}

func TestRestartReasonsAreKept(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	a := assignment(`echo "$TOKEN"; [ -e /tmp/a ] || { touch /tmp/a; exit 3; }; exec sleep 600`)
	h.assign(a)
	healthyAfter := func(restarts int) (s service.Status) {
		h.eventually("it has recovered", func() bool { s, _ = h.status(a); return s.State == service.StateHealthy && s.Restarts == restarts })
		return s
	}
	healthyAfter(1)
	h.stop()
	h.docker("kill", containerName(a.ID))
	h.docker("wait", containerName(a.ID))
	h.start()
	s := healthyAfter(2)
	got := []string{s.Exits[0].Reason, s.Exits[1].Reason, s.Exits[2].Reason}
	if want := []string{unobservedExit + ": exited with code 137", "exited with code 3", ""}; !slices.Equal(got, want) || s.Exits[1].At == 0 {
		t.Errorf("exits: %+v", s.Exits)
	}
}

const socketTable = `  sl  local_address rem_address   st
   0: 0B00007F:9C41 00000000:0000 0A
   1: 0100007F:1F90 00000000:0000 0A
   2: 0200D40A:0050 0100D40A:9C40 01
   0: 00000000000000000000000001000000:1F90 00000000000000000000000000000000:0000 0A
   1: 00000000000000000000000000000000:0BB8 00000000000000000000000000000000:0000 0A
`

func TestListenerHints(t *testing.T) {
	t.Parallel()
	all := parseListeners(socketTable)
	if got := fmt.Sprint(all); got != "[127.0.0.1:8080 [::]:3000 [::1]:8080]" {
		t.Fatal(got)
	}
	if hint := refusalHint(all, 3000) + refusalHint(nil, 80) + loopbackHint(all, 80); hint != "" {
		t.Error(hint)
	}
}

func FuzzParseListeners(f *testing.F) {
	f.Add(socketTable)
	f.Fuzz(func(t *testing.T, text string) {
		for _, l := range parseListeners(text) {
			if !l.IsValid() {
				t.Errorf("invalid address from %q", text)
			}
		}
	})
}
