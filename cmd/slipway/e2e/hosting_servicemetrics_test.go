//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// statusServer is the deploy section of a service that answers /cgi-bin/status with $STATUS.
const statusServer = `deploy:
  command: |
    mkdir -p /www/cgi-bin && echo ok > /www/index.html
    printf '#!/bin/sh\nprintf "Status: %s x\\r\\n\\r\\n"\n' "$STATUS" > /www/cgi-bin/status && chmod +x /www/cgi-bin/status
    exec httpd -f -p "$PORT" -h /www
  port: 8080
  health: { http: /, interval: 200ms, healthy_after: 0 }
  stop: { signal: SIGKILL }
`

// meteredService is one service of a fleet that several subtests share.
type meteredService struct {
	*testing.T
	fleet     *fleet
	name, dir string
}

func (s meteredService) do(args ...string) result { return s.fleet.in(s.dir, args...) }

func (s meteredService) expect(r result, code int, texts ...string) result {
	s.Helper()
	for _, text := range append(texts, "") {
		if r.code != code || !strings.Contains(r.stdout+r.stderr, text) {
			s.Fatalf("want exit code %d and %q: %v", code, text, r)
		}
	}
	return r
}

func (s meteredService) deploy(status int, keys string) result {
	s.Helper()
	file := filepath.Join(s.dir, ".slipway/service.yaml")
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		s.Fatal(err)
	}
	text := fmt.Sprintf("service: %s\n%s  env: { STATUS: %d }\n%s", s.name, statusServer, status, keys)
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		s.Fatal(err)
	}
	return s.do("deploy", "beta", "--image", busybox, "--wait")
}

type meteredState struct {
	URL, Release      string
	Replicas, Healthy int
	Instances         []struct{ ID string }
}

func (s meteredService) state() (state meteredState) {
	s.Helper()
	s.expect(s.do("service", "show", "beta", "-o", "json"), 0).decode(s, &state)
	return state
}

// meteredLoad counts the requests that it sends.
type meteredLoad struct {
	sent, failed atomic.Int64
	lastFailure  atomic.Value
	stop         func()
}

// load sends POST requests, which the proxy does not repeat after a failure, until stop is called.
func (s meteredService) load(path string, pause time.Duration) *meteredLoad {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return (&net.Dialer{}).DialContext(ctx, network, "127.0.0.1:"+port)
	}
	client, url := &http.Client{Transport: &http.Transport{DialContext: dial}}, s.state().URL+path
	ctx, cancel := context.WithCancel(s.Context())
	var wg sync.WaitGroup
	l := &meteredLoad{stop: func() { cancel(); wg.Wait(); client.CloseIdleConnections() }}
	s.Cleanup(l.stop)
	wg.Go(func() {
		for tick := time.Tick(pause); ctx.Err() == nil; <-tick {
			l.sent.Add(1)
			res, err := client.Post(url, "text/plain", nil)
			if err == nil {
				_, err = io.Copy(io.Discard, res.Body)
				if res.Body.Close(); res.StatusCode != http.StatusOK {
					err = fmt.Errorf("status %d", res.StatusCode)
				}
			}
			if err != nil {
				l.failed.Add(1)
				l.lastFailure.Store(err.Error())
			}
		}
	})
	return l
}

// awaitCounts waits until the metrics have exactly what the clients saw, and the instances' resource use.
func (s meteredService) awaitCounts(requests, errors int64) {
	s.Helper()
	poll(s, fmt.Sprintf("the metrics show %d requests and %d errors", requests, errors), func() bool {
		var res struct {
			Processes []struct {
				Total struct {
					Requests, Errors, CPU float64
					MemoryBytes           float64 `json:"memory_bytes"`
				}
			}
		}
		s.expect(s.do("service", "metrics", "beta", "-o", "json"), 0).decode(s, &res)
		total := res.Processes[0].Total
		if int64(total.Requests) > requests || int64(total.Errors) > errors {
			s.Fatalf("the metrics show %+v, but the clients sent %d requests and saw %d errors", total, requests, errors)
		}
		return int64(total.Requests) == requests && int64(total.Errors) == errors && total.MemoryBytes > 0 && total.CPU > 0
	})
}

// TestE2EServiceMetrics follows docs/delivery/service-metrics.md and docs/delivery/service-metrics.md#autoscaling.
func TestE2EServiceMetrics(t *testing.T) {
	t.Parallel()
	f := startPageFleet(t)
	f.must("env", "create", "beta", "--tier", "development")
	// The subtests mostly wait, so they run concurrently without taking places of -parallel.
	var wg sync.WaitGroup
	defer wg.Wait()
	for name, test := range map[string]func(meteredService){"autoscale": testAutoscale, "canary": testCanary, "idle": testIdleCanary} {
		wg.Go(func() { t.Run(name, func(t *testing.T) { test(meteredService{t, f, name, t.TempDir()}) }) })
	}
}

func testAutoscale(s meteredService) {
	s.expect(s.deploy(200, "  autoscale: { min: 1, max: 2, requests: 6, down_after: 10s }\n"), 0)
	constant, burst := s.load("/cgi-bin/status", 400*time.Millisecond), s.load("/cgi-bin/status", 25*time.Millisecond)
	poll(s, "the service grows", func() bool { return s.state().Healthy == 2 })
	burst.stop()
	s.expect(s.do("service", "show", "beta"), 0, "1 to 2 replicas, for 6 requests per second", "from 1 to 2 replicas: requests were", "P95")
	poll(s, "the service shrinks", func() bool { return len(s.state().Instances) == 1 })
	constant.stop()
	for _, l := range []*meteredLoad{constant, burst} {
		if l.failed.Load() > 0 {
			s.Errorf("%d of %d requests failed: %s", l.failed.Load(), l.sent.Load(), l.lastFailure.Load())
		}
	}
	s.expect(s.do("audit", "ls", "-o", "json"), 0, "service.autoscale", "at the peak of the last 10s")
	s.expect(s.do("service", "scale", "beta", "1"), 0)
	s.expect(s.do("service", "show", "beta"), 0, "suspended until")
	s.expect(s.do("service", "scale", "beta", "default"), 0)
	if r := s.do("service", "show", "beta"); strings.Contains(r.stdout, "suspended") {
		s.Errorf("autoscaling has not resumed: %v", r)
	}
}

const judgedCanary = "  update: { canary: 1, canary_wait: 3s, max_error_rate: 5% }\n"

func testCanary(s meteredService) {
	s.expect(s.deploy(200, judgedCanary+"  access_log: true\n"), 0)
	load := s.load("/cgi-bin/status?token=hunter2", 25*time.Millisecond)
	s.expect(s.deploy(500, judgedCanary+"  access_log: true\n"), 1, "the canary failed", "requests failed (100.00%), and the limit is 5%")
	if state := s.state(); state.Release != "r1" {
		s.Fatalf("%+v serves after the failed canary", state)
	}
	s.expect(s.deploy(200, judgedCanary+"  access_log: true\n"), 0, "passed: 0 of")
	load.stop()
	s.awaitCounts(load.sent.Load(), load.failed.Load())
	s.expect(s.do("service", "history", "beta"), 0, "canary passed", "the canary failed")
	logs := s.expect(s.do("service", "logs", "beta", "--access", "--tail", "10000"), 0,
		"127.0.0.1 POST canary.beta", " /cgi-bin/status 500 ")
	if lines := int64(strings.Count(logs.stdout, "\n")); lines != load.sent.Load() || strings.Contains(logs.stdout, "hunter2") {
		s.Errorf("the access log has %d lines for %d requests, or their query:\n%s", lines, load.sent.Load(), logs.stdout)
	}
}

func testIdleCanary(s meteredService) {
	s.expect(s.deploy(200, judgedCanary), 0)
	s.expect(s.deploy(201, judgedCanary), 1, "error rate is unknown", "completed 0 requests", "needs at least 20")
	s.expect(s.do("service", "show", "beta"), 0, "Canary:      unknown")
	s.expect(s.deploy(201, strings.Replace(judgedCanary, " }", ", if_unknown: continue }", 1)), 0, "continued although", "unknown")
}
