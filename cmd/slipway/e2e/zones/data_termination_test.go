//go:build e2e

package zones

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// statelessService has one replica, and is slow to start.
const statelessService = `service: front
deploy:
  command: [sh, -c, "sleep 2; mkdir /www; echo hello >/www/index.html; exec httpd -f -p 8080 -h /www"]
  port: 8080
  health: { http: /, interval: 500ms, timeout: 20s, healthy_after: 0 }
  stop: { signal: SIGKILL }
  temporary: /var/lib/postgresql
`

// TestE2ETerminationMovesServices gives the host of a stateless service, a volume and a database a termination notice.
//
//test:once
//test:long
func TestE2ETerminationMovesServices(t *testing.T) {
	l := startLedger(t, "none", nil)
	l.do(t, statelessService, "deploy", "beta", "-f", "-", "--image", postgresImage, "--wait")
	doomed, other := l.hostsOf(t, "front")
	l.gatherOn(t, doomed)

	balancer := startBalancer(t, l.hosts)
	l.whileWriting(t, func() {
		doomed.notify(t, "scale-in")
		doomed.ended(t)
	})
	doomed.powerOff(t)
	balancer.check(t)

	l.hosts = []*serviceHost{other, other}
	until(t, "a write is acknowledged", l.writeOne)
	l.compareRows(t, time.Now(), time.Now())
	l.compareFiles(t, time.Now(), time.Now())
	l.hosts = []*serviceHost{doomed, other}
}

// TestE2ETerminationTakesLastBackup leaves neither time nor a host for a move. The restored backups must have every acknowledged write.
// Its deadline is real time, so CI has the unit tests of the same steps instead.
//
//test:suite chaos
//test:once
//test:long
func TestE2ETerminationTakesLastBackup(t *testing.T) {
	l := startLedger(t, "none", nil)
	doomed, other := l.hostsOf(t, "web--db")
	l.gatherOn(t, doomed)
	l.do(t, "", "agent", "drain", other.host.name)
	l.whileWriting(t, func() {
		doomed.notify(t, "spot interruption\ndeadline: "+time.Now().Add(45*time.Second).Format(time.RFC3339))
		doomed.ended(t)
	})
	doomed.powerOff(t)

	l.do(t, "", "agent", "resume", other.host.name)
	l.do(t, "", "volume", "restore", ledgerRows, "--yes")
	l.do(t, "", "volume", "restore", ledgerFiles, "--yes")
	l.compareRows(t, time.Now(), time.Now())
	l.compareFiles(t, time.Now(), time.Now())
}

func (h *serviceHost) noticeFile() string { return h.dir + ".notice" }

func (h *serviceHost) notify(t *testing.T, text string) {
	t.Helper()
	err := os.WriteFile(h.noticeFile()+".new", []byte(text), 0o644)
	if err == nil {
		err = os.Rename(h.noticeFile()+".new", h.noticeFile())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// gatherOn brings the ledger's volume and database to one host.
func (l *ledger) gatherOn(t *testing.T, h *serviceHost) {
	t.Helper()
	if len(h.containers("web"))+len(h.containers("web--db")) < 2 {
		l.do(t, "", "service", "move", "beta", "--service", "web", "--to", h.host.name)
	}
	l.settle(t)
}

// balancer requests the service front from each host until that host fails a health check, as a load balancer does.
type balancer struct {
	mu       sync.Mutex
	answered int
	failures []string
}

func startBalancer(t *testing.T, hosts []*serviceHost) *balancer {
	b := &balancer{}
	tasks := lifecycle.NewTasks(context.Background())
	t.Cleanup(func() { _ = tasks.Stop() })
	for _, h := range slices.Repeat(hosts, 2) {
		tasks.Go("client", func(ctx context.Context) {
			c := newHTTPClient()
			defer c.CloseIdleConnections()
			for n := 0; retry.Pause(ctx, 25*time.Millisecond); n++ {
				if n%40 == 0 {
					_, err := h.request(c, http.MethodGet, "/.slipway/health")
					if err != nil && strings.Contains(err.Error(), "status 503") {
						return
					}
				}
				b.record(h, requestFront(c, h))
			}
		})
	}
	return b
}

func requestFront(c *http.Client, h *serviceHost) error {
	req, err := http.NewRequest(http.MethodGet, "http://"+h.engine.host.addr+":7080/", nil)
	if err != nil {
		return err
	}
	req.Host = "front.beta.localhost"
	res, err := c.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && string(body) != "hello\n" {
		err = fmt.Errorf("status %d: %s", res.StatusCode, body)
	}
	return err
}

func (b *balancer) record(h *serviceHost, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.answered++
	if err != nil {
		b.failures = append(b.failures, fmt.Sprintf("%s through %s: %v", time.Now().Format(time.StampMilli), h.host.name, err))
	}
}

func (b *balancer) result() (requests int, failures []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.answered, slices.Clone(b.failures)
}

// check waits for more requests, and fails the test if any has failed.
func (b *balancer) check(t *testing.T) {
	t.Helper()
	before, _ := b.result()
	until(t, "requests are answered", func() bool {
		requests, _ := b.result()
		return requests > before+20
	})
	requests, failures := b.result()
	if len(failures) > 0 {
		t.Fatalf("%d of %d requests failed:\n%s", len(failures), requests, strings.Join(failures[:min(len(failures), 10)], "\n"))
	}
	t.Logf("%d requests, none failed", requests)
}
