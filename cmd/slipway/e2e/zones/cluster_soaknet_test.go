//go:build e2e && soak

package zones

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/soakcheck"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// The test's own servers. The hub is a network namespace of its own, so the ports are free.
const (
	forgeAddr   = hub + ":3000"
	ledgerAddr  = hub + ":3001"
	webhookAddr = "127.0.0.1:3002"
)

// forgeLinks carries the fleet's calls to Gitea, Gitea's webhooks and the steps' reports.
type forgeLinks struct {
	down atomic.Bool
	// copies is how often each webhook is delivered.
	copies atomic.Int32
	turn   atomic.Int32

	mu         sync.Mutex
	executions []soakcheck.Execution
	jobs       []soakcheck.JobStart
}

func (s *soak) serveForgeLinks(gitea string) *forgeLinks {
	l := &forgeLinks{}
	l.copies.Store(1)
	target, _ := url.Parse(gitea) // giteatest built it
	forge := httputil.NewSingleHostReverseProxy(target)
	forge.ErrorLog = log.New(io.Discard, "", 0)
	s.serve(forgeAddr, func(w http.ResponseWriter, r *http.Request) {
		if l.down.Load() {
			http.Error(w, "down for maintenance", http.StatusBadGateway)
			return
		}
		forge.ServeHTTP(w, r)
	})
	s.serve(ledgerAddr, func(_ http.ResponseWriter, r *http.Request) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if tick, err := time.Parse(time.RFC3339, r.FormValue("tick")); err == nil {
			l.jobs = append(l.jobs, soakcheck.JobStart{Tick: tick, Nonce: r.FormValue("nonce")})
			return
		}
		l.executions = append(l.executions, soakcheck.Execution{Attempt: r.FormValue("attempt"), Nonce: r.FormValue("nonce")})
	})

	ca, err := os.ReadFile(s.caFile())
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(ca) {
		s.t.Fatalf("cannot read the cluster's CA: %v", err)
	}
	balancer := &http.Client{Timeout: 3 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	s.serve(webhookAddr, func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		for range l.copies.Load() {
			// Like a load balancer, try each coordinator in turn.
			for range s.coordinators {
				c := s.coordinators[int(l.turn.Add(1))%len(s.coordinators)]
				req, _ := http.NewRequest(r.Method, "https://"+c.host.addr+":7070"+r.URL.Path, bytes.NewReader(body))
				req.Header = r.Header.Clone()
				if res, err := balancer.Do(req); err == nil && res.Body.Close() == nil && res.StatusCode < http.StatusInternalServerError {
					break
				}
			}
		}
	})
	return l
}

func (l *forgeLinks) reportedExecutions() []soakcheck.Execution {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.executions)
}

func (l *forgeLinks) reportedJobs() []soakcheck.JobStart {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.jobs)
}

func (s *soak) serve(addr string, handler http.HandlerFunc) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		s.t.Fatal(err)
	}
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go(addr, func(ctx context.Context) { _ = lifecycle.Serve(ctx, &http.Server{Handler: handler}, l, 0) })
	s.t.Cleanup(func() { _ = tasks.Stop() })
}

// order calls web through a host's proxy, and returns the commit that answered. It is
// a POST, because the proxy would hide a failed GET by repeating it.
func order(c *http.Client, h *serviceHost, environment string) (commit string, _ error) {
	req, err := http.NewRequest(http.MethodPost, "http://"+h.engine.host.addr+":7080/cgi-bin/order", nil)
	if err != nil {
		return "", err
	}
	req.Host = "web." + environment + ".localhost"
	res, err := c.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	commit, ok := strings.CutSuffix(strings.TrimSpace(string(body)), " "+soakDigest+" charged")
	if err != nil || !ok || res.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s through %s: status %d, body %q, error %v", environment, h.engine.host.name, res.StatusCode, body, err) //nolint:errorlint // err may be nil
	}
	return commit, nil
}

// soakTraffic nearly always has one request to prod open on each host.
type soakTraffic struct {
	tasks *lifecycle.Tasks
	sent  atomic.Int64

	mu       sync.Mutex
	failures []soakcheck.Request
}

func (s *soak) startSoakTraffic() *soakTraffic {
	tr := &soakTraffic{tasks: lifecycle.NewTasks(context.Background())}
	s.t.Cleanup(func() { tr.stop() })
	for _, h := range s.hosts {
		tr.tasks.Go("client", func(ctx context.Context) {
			c := &http.Client{Transport: &http.Transport{}, Timeout: 30 * time.Second}
			defer c.CloseIdleConnections()
			_ = lifecycle.Every(ctx, 100*time.Millisecond, func() {
				from := time.Now()
				tr.sent.Add(1)
				if _, err := order(c, h, "prod"); err != nil {
					tr.mu.Lock()
					defer tr.mu.Unlock()
					tr.failures = append(tr.failures, soakcheck.Request{From: from, To: time.Now(), Error: err.Error()})
				}
			})
		})
	}
	return tr
}

func (tr *soakTraffic) failed() []soakcheck.Request {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return slices.Clone(tr.failures)
}

func (tr *soakTraffic) stop() []soakcheck.Request {
	_ = tr.tasks.Stop()
	return tr.failed()
}
