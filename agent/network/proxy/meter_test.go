package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/hosting/metricstore"
	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

// label names each instance's release after the instance, and applies the routes.
func (c *cluster) label() {
	for _, n := range c.nodes {
		for i := range n.instances {
			n.instances[i].Labels = table.Labels{Tenant: "acme", Deployment: 1, Release: string(n.instances[i].ID)}
		}
	}
	c.apply()
}

// stored returns what all hosts have stored of a service by release, once only so many requests are open.
func (c *cluster) stored(r *service.Route, open int64) map[string]telemetry.Values {
	c.t.Helper()
	sums := map[string]telemetry.Values{}
	for _, n := range c.nodes {
		eventually(c.t, "the requests have ended", func() bool { return n.open.Load() <= open })
	}
	for _, n := range c.nodes {
		n.flushMetrics(time.Now())
		q := telemetry.Query{Key: r.Key, Tenant: r.Tenant, To: time.Now().Add(time.Hour).Unix()}
		for _, sample := range must(n.meters.store.Query(time.Now(), q)).Totals {
			sum := sums[sample.Release]
			sum.Add(&sample.Values)
			sums[sample.Release] = sum
		}
	}
	return sums
}

func wantRequests(t *testing.T, got telemetry.Values, ok, clientErrors, errors, canceled, dropped uint64) {
	t.Helper()
	if want := [...]uint64{ok, clientErrors, errors, canceled}; got.Requests != want || got.Dropped != dropped {
		t.Errorf("counted %v and %d dropped, want %v and %d", got.Requests, got.Dropped, want, dropped)
	}
}

func TestRequestCountsOnceAcrossHostsAndRetries(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	r := c.service("web", service.ProtocolHTTP, 80)
	drops := make(chan struct{}, 100)
	c.nodes[1].run(r, "drops", func(http.ResponseWriter, *http.Request) { drops <- struct{}{}; panic(http.ErrAbortHandler) })
	c.nodes[2].run(r, "good", nil)
	c.label()
	for _, n := range c.nodes {
		for range 4 {
			wantPrefix(t, get(n.public(), "http://web.test/"), "200 good")
		}
	}
	got := c.stored(r, 0)
	wantRequests(t, got["good"], 12, 0, 0, 0, 0)
	wantRequests(t, got["drops"], 0, 0, 0, 0, uint64(len(drops)))
	wantRequests(t, got[""], 0, 0, 0, 0, 0)
	if len(drops) == 0 {
		t.Error("no request was repeated")
	}
}

func TestOutcomes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	r, down := c.service("web", service.ProtocolHTTP2, 80), c.service("down", service.ProtocolHTTP, 80)
	c.nodes[0].hold = 0
	waiting := make(chan struct{})
	c.nodes[1].run(r, "r1", func(w http.ResponseWriter, req *http.Request) {
		switch kind, value, _ := strings.Cut(req.URL.Path[1:], "/"); kind {
		case "status":
			w.WriteHeader(map[string]int{"404": 404, "500": 500}[value])
		case "header", "trailer":
			w.Header().Set("Content-Type", "application/grpc+proto")
			if kind == "trailer" {
				w.(http.Flusher).Flush()
				w.Header().Set(http.TrailerPrefix+"Grpc-Status", value)
			} else {
				w.Header().Set("Grpc-Status", value)
			}
		case "cut":
			fmt.Fprint(w, "half")
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		case "drop":
			panic(http.ErrAbortHandler)
		case "wait":
			close(waiting)
			<-req.Context().Done()
		}
	})
	c.label()
	client := c.nodes[0].public()
	for _, path := range strings.Fields("ok trailer/0 status/404 header/5 status/500 header/14 trailer/13 cut trailer/1 drop") {
		send(client, http.MethodPost, "http://web.test/"+path, nil)
	}
	wantPrefix(t, get(client, "http://down.test/"), "503")
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-waiting; cancel() }()
	if _, err := client.Do(must(http.NewRequestWithContext(ctx, http.MethodPost, "http://web.test/wait", nil))); err == nil {
		t.Fatal("the canceled request was answered")
	}
	got := c.stored(r, 0)
	wantRequests(t, got["r1"], 2, 2, 4, 1, 1)
	wantRequests(t, got[""], 0, 0, 1, 1, 0)
	wantRequests(t, c.stored(down, 0)[""], 0, 0, 1, 0, 0)
}

// A client must not be able to fail a canary with requests that no instance could answer.
func TestMalformedUploadIsNotAnError(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	r := c.service("web", service.ProtocolHTTP, 80)
	c.nodes[1].run(r, "r1", nil)
	c.label()
	for _, n := range c.nodes {
		conn := must(net.Dial("tcp", n.address(n.ports.HTTP)))
		fmt.Fprint(conn, "POST / HTTP/1.1\r\nHost: web.test\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\nnot a size\r\n")
		_, _ = conn.Read(make([]byte, 1))
		conn.Close()
	}
	var total uint64
	for release, v := range c.stored(r, 0) {
		if total += v.Total(); v.Requests[telemetry.Error]+v.Dropped > 0 {
			t.Errorf("release %q has %+v", release, v)
		}
	}
	if total != 2 {
		t.Errorf("counted %d requests, want 2", total)
	}
}

func TestWebSocketCountsWhenItOpens(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	r := c.service("web", service.ProtocolHTTP, 80)
	c.nodes[1].run(r, "r1", func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(io.Discard, conn)
	})
	c.label()
	req := must(http.NewRequest(http.MethodGet, "http://web.test/", nil))
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	res := must(c.nodes[0].public().Do(req))
	open := c.stored(r, 1)["r1"]
	wantRequests(t, open, 1, 0, 0, 0, 0)
	res.Body.Close()
	if closed := c.stored(r, 0); closed["r1"] != open || len(closed) != 1 {
		t.Errorf("closing the connection changed %+v to %+v", open, closed)
	}
}

func TestCountsOutliveTheirInstance(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	n, r := c.nodes[0], c.service("web", service.ProtocolHTTP, 80)
	n.run(r, "r1", nil)
	c.label()
	wantPrefix(t, get(n.public(), "http://web.test/"), "200")
	n.instances, r.Backends = nil, nil
	c.apply()
	wantRequests(t, c.stored(r, 0)["r1"], 1, 0, 0, 0, 0)
	if len(n.meters.instances) != 0 {
		t.Error("the proxy still tracks the instance")
	}
}

func TestAccessLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, func(s *Settings) { s.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")} })
	r, quiet := c.service("web", service.ProtocolHTTP, 80), c.service("quiet", service.ProtocolHTTP, 80)
	r.AccessLog = true
	c.nodes[1].run(r, "r1", nil)
	c.nodes[1].run(quiet, "q1", nil)
	c.label()
	client := c.nodes[0].public()
	get(client, "http://ada:secret@web.test/a%0Ab%1B;session=secret?token=secret",
		"X-Forwarded-For", "192.0.2.1, 203.0.113.9", "Cookie", "secret")
	get(client, "http://quiet.test/")
	c.stored(r, 0)
	var texts []string
	for _, n := range c.nodes {
		for _, route := range c.routes {
			lines, reader, err := n.meters.store.ReadAccess(route.Key, route.Tenant, 10, func(*service.LogLine) bool { return true })
			if err != nil {
				t.Fatal(err)
			}
			reader.Close()
			for _, line := range lines {
				texts = append(texts, line.Release+" "+line.Text)
			}
		}
	}
	if len(texts) != 1 || !strings.HasPrefix(texts[0], "r1 203.0.113.9 GET web.test /a%0Ab%1B 200 ") ||
		strings.Contains(texts[0], "secret") {
		t.Errorf("the logs have %q", texts)
	}
	if got := logWord("a b\x1b\u202e", 100); got != `"a\x20b\x1b\u202e"` {
		t.Errorf("a client's text is logged as %s", got)
	}
}

func TestCountingDoesNotAllocate(t *testing.T) {
	s := &server{}
	s.routes.Store(&routes{byKey: map[service.Key]*route{key("web"): {Route: &service.Route{}}}})
	e := &exchange{server: s, call: call{target: key("web")}, instance: &instance{}, response: &http.Response{Header: http.Header{}}}
	if n := testing.AllocsPerRun(100, func() { e.result = result{status: http.StatusOK}; e.count() }); n != 0 {
		t.Errorf("counting a request allocates %v times", n)
	}
	wantRequests(t, e.instance.meter.take(), 101, 0, 0, 0, 0)
}

func TestCountsSurviveAnUpgradeOfTheProxy(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	c, stopAgent := runClient(t, cfg)
	tbl, client := serveAPI(t, c)
	tbl.Instances[0].Labels = table.Labels{Tenant: "acme", Release: "r1"}
	if err := c.Apply(t.Context(), tbl); err != nil {
		t.Fatal(err)
	}
	for _, build := range []string{cfg.Build, "2"} {
		cfg.Build = build
		stopAgent()
		c, stopAgent = runClient(t, cfg)
		must(c.Ensure(t.Context()))
		for range 3 {
			wantPrefix(t, get(client, "http://api.test/", "Connection", "close"), "200")
		}
	}
	if err := c.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	var got telemetry.Values
	eventually(t, "both processes have stored their counts", func() bool {
		q := telemetry.Query{Key: key("api"), Tenant: "acme", To: time.Now().Add(time.Hour).Unix()}
		for _, sample := range must(metricstore.Store(c.MetricsDir()).Query(time.Now(), q)).Totals {
			got = sample.Values
		}
		return got.Total() >= 6
	})
	wantRequests(t, got, 6, 0, 0, 0, 0)
}
