//go:build e2e

package zones

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	postgres18Image = "slipway-test/postgres18:latest"
	ledgerRows      = "beta/web--db/data"
	ledgerFiles     = "beta/web/files"
)

// ledgerService stores each number that it is sent as a file and as a row.
const ledgerService = `service: web
deploy:
  before: 'until psql "$DB_URL" -c "CREATE TABLE IF NOT EXISTS ledger (n int PRIMARY KEY)"; do sleep 1; done'
  command: |
    mkdir -p /www/cgi-bin && cd /www/cgi-bin
    printf '#!/bin/sh -e\necho\n%%s\n' "$WRITE" > write && chmod +x write
    exec httpd -f -p "$PORT" -h /www
  env:
    WRITE: 'n=$QUERY_STRING; echo $n > /files/.$n; mv /files/.$n /files/$n; psql "$DB_URL" -qc "INSERT INTO ledger VALUES ($n)"; echo stored'
    VERSION: "%d"
  port: 8080
  health: { interval: 1s, timeout: 20s, healthy_after: 0 }
  stop: { signal: SIGKILL, drain: 2s }
  temporary: /var/lib/postgresql
  volumes: [{ name: files, path: /files, backup: weekly }]
resources:
  db: { type: postgres, image: "%s", backup: %s }
`

// ledger is a fleet with that service, and its client's record.
type ledger struct {
	*hostingFleet
	backups       slipwayv1connect.BackupServiceClient
	image, backup string
	version       int
	writes        []write
}

// write has a zero acknowledged if its outcome is unknown.
type write struct {
	sent, acknowledged time.Time
	undone             bool // by a restore of the database
}

// startLedger calls prepare, which may be nil, for each host before its agent starts.
func startLedger(t *testing.T, backup string, prepare func(*serviceHost)) *ledger {
	return startLedgerIn(t, backup, prepare, "a", "b")
}

// startLedgerIn is startLedger with a host in each of the zones.
func startLedgerIn(t *testing.T, backup string, prepare func(*serviceHost), zones ...string) *ledger {
	l := &ledger{hostingFleet: startEnginesIn(t, "data", postgres18Image, zones...), image: postgresImage, backup: backup}
	var loading errgroup.Group
	for _, h := range l.hosts {
		h.awaitEngine(t)
		if prepare != nil {
			prepare(h)
		}
		loading.Go(exec.Command("sh", "-ec", `docker save "$@" | docker -H "$0" load`, h.socket(), postgresImage, postgres18Image).Run)
	}
	l.raftMultiplier = 3
	l.foundCoordinators(t, "d", "membership: { stabilise: 1s, dead_after: 10m }\nagents: { heartbeat: 1s, suspect_after: 8s, lost_after: 30s }\n")
	l.backups = client.Service(l.client, slipwayv1connect.NewBackupServiceClient)
	l.must(t, "env", "create", "beta", "--tier", "development")
	if err := loading.Wait(); err != nil {
		t.Fatal(err)
	}
	l.startAgents(t, "--set", "warm_networks=0")
	for _, h := range l.hosts {
		until(t, "the proxy answers", func() bool {
			_, err := h.request(newHTTPClient(), http.MethodGet, "/.slipway/health")
			return err == nil
		})
	}
	if err := l.deploy(); err != nil {
		t.Fatal(err)
	}
	return l
}

func (l *ledger) deploy() error {
	l.version++
	_, err := l.try(fmt.Sprintf(ledgerService, l.version, l.image, l.backup), "deploy", "beta", "-f", "-", "--image", postgresImage, "--wait")
	return err
}

func (l *ledger) command(args ...string) error {
	_, err := l.try("", args...)
	return err
}

func (l *ledger) shell(t *testing.T, service, script string) string {
	t.Helper()
	return l.do(t, "", "service", "exec", "beta", "--service", service, "--", "sh", "-ec", script)
}

func (l *ledger) sql(t *testing.T, query string) string {
	t.Helper()
	return l.do(t, "", "service", "exec", "beta", "--service", "web--db", "--", "psql", "-qAtc", query)
}

// hostsOf returns the host that runs a service, and the other one. Exactly one container may run.
func (l *ledger) hostsOf(t *testing.T, service string) (own, other *serviceHost) {
	t.Helper()
	first, second := l.hosts[0].containers(service), l.hosts[1].containers(service)
	if len(first)+len(second) != 1 {
		t.Fatalf("%s runs as %v and %v", service, first, second)
	}
	return l.hosts[len(second)], l.hosts[len(first)]
}

func (l *ledger) writeOne() bool {
	n := len(l.writes)
	w := write{sent: time.Now()}
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	body, err := l.hosts[n%2].request(c, http.MethodPost, fmt.Sprint("/cgi-bin/write?", n))
	if err == nil && strings.TrimSpace(body) == "stored" {
		w.acknowledged = time.Now()
	}
	l.writes = append(l.writes, w)
	return !w.acknowledged.IsZero()
}

func (l *ledger) whileWriting(t *testing.T, work func()) {
	t.Helper()
	until(t, "a write is acknowledged", l.writeOne)
	tasks := lifecycle.NewTasks(t.Context())
	defer func() { _ = tasks.Stop() }()
	tasks.Go("client", func(ctx context.Context) {
		for retry.Pause(ctx, time.Duration(times(250, 50))*time.Millisecond) {
			l.writeOne()
		}
	})
	work()
}

// settle waits until only trial restores run, and the service and its database are healthy.
func (l *ledger) settle(t *testing.T) {
	t.Helper()
	until(t, "the transfers end", func() bool {
		list, err := l.backups.ListBackups(t.Context(), &pb.ListBackupsRequest{AllKinds: true})
		return err == nil && !slices.ContainsFunc(list.GetBackups(), func(b *pb.Backup) bool { return !b.GetDone() && b.GetKind() != "verify" })
	})
	l.awaitService(t, "web--db", "settles", settled)
	l.awaitService(t, "web", "settles", settled)
}

// awaitArchive waits until the database's WAL is being archived.
func (l *ledger) awaitArchive(t *testing.T) {
	t.Helper()
	since := time.Now()
	l.awaitService(t, "web", "archives its WAL", func(s *pb.Service) bool {
		return slices.ContainsFunc(s.GetData().GetBackups(), func(b *pb.BackupSchedule) bool {
			base := b.GetLastGood()
			reached := base.GetCoversUntil().AsTime()
			return b.GetVolume() == ledgerRows && reached.After(since) && reached.After(base.GetCoversFrom().AsTime())
		})
	})
}

// compare wants the numbers to have every write that was acknowledged before from, and none that was sent after to.
// The writes between the two must end at one point.
func (l *ledger) compare(t *testing.T, what, numbers string, from, to time.Time) {
	t.Helper()
	present := map[string]bool{}
	for _, n := range strings.Fields(numbers) {
		present[n] = true
	}
	firstLost := -1
	for n, w := range l.writes {
		has := present[strconv.Itoa(n)]
		switch {
		case w.undone && what == "row":
			if has {
				t.Fatalf("row %d has returned after a restore", n)
			}
		case has && w.sent.After(to):
			t.Fatalf("%s %d was sent %s after the point of the restore", what, n, w.sent.Sub(to))
		case w.acknowledged.IsZero():
		case !has && w.acknowledged.Before(from):
			t.Fatalf("%s %d of %d was acknowledged at %s, and is lost", what, n, len(l.writes), w.acknowledged.Format(time.StampMilli))
		case has && firstLost >= 0:
			t.Fatalf("%s %d is lost, and the later %d is not", what, firstLost, n)
		case !has && firstLost < 0:
			firstLost = n
		}
	}
}

func (l *ledger) compareRows(t *testing.T, from, to time.Time) {
	t.Helper()
	l.compare(t, "row", l.sql(t, "TABLE ledger"), from, to)
}

func (l *ledger) compareFiles(t *testing.T, from, to time.Time) {
	t.Helper()
	l.compare(t, "file", l.shell(t, "web", "cat /files/*"), from, to)
}

func (l *ledger) nothingIsLost(t *testing.T) {
	t.Helper()
	until(t, "a write is acknowledged", l.writeOne)
	l.hostsOf(t, "web")
	l.hostsOf(t, "web--db")
	l.compareRows(t, time.Now(), time.Now())
	l.compareFiles(t, time.Now(), time.Now())
}
