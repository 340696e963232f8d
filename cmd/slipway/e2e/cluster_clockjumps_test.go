//go:build e2e && chaos

package e2e

import (
	"crypto/tls"
	"fmt"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// clockedCluster is three coordinators and an agent, each with a wall clock of its own.
type clockedCluster struct {
	*council
	agent *host
	api   *fleet
	runs  []string // that were acknowledged, oldest first
}

// Clocks jump while runs are submitted, and are then corrected. Without a restart by hand, the cluster has one ID
// and every write, its agent works, its schedule fires, and its runs are listed in the order of their submission.
//
//test:suite chaos
//test:once
func TestE2EClockJumpsAreUndone(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * time.Hour
	for name, fault := range map[string]func(c *clockedCluster, leader *seat){
		"the leader is fast": func(c *clockedCluster, leader *seat) {
			setClockFile(c.t, leader.dir, 20*time.Minute)
			c.awaitTickAfter(leader, 10*time.Minute)
			c.submit(leader)
			setClockFile(c.t, leader.dir, 40*time.Minute) // it renews its certificate, which the others then refuse
			c.awaitCertificateAfter(leader, 30*time.Minute)
		},
		"a follower starts fast": func(c *clockedCluster, leader *seat) {
			follower := without(c.seats, leader)[0]
			follower.end(syscall.SIGKILL)
			setClockFile(c.t, follower.dir, 10*time.Minute)
			follower.start()
			c.awaitCertificateAfter(follower, time.Minute)
			c.submit(leader)
		},
		"all are two days fast": func(c *clockedCluster, leader *seat) {
			c.setAll(48 * time.Hour)
			c.agent.awaitLog("the agent has rejoined")
			c.submit(leader)
		},
		"all are a year fast": func(c *clockedCluster, leader *seat) {
			c.setAll(year)
			c.awaitTickAfter(leader, year/2)
			c.agent.end(syscall.SIGKILL) // as if it had booted with that clock
			c.agent.start(false)
			c.agent.awaitLog("the coordinator's clock has just jumped")
			c.submit(leader)
		},
		"all are two days slow": func(c *clockedCluster, leader *seat) {
			c.setAll(-48 * time.Hour)
			c.agent.awaitLog("the agent has rejoined")
			c.submit(leader)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newClockedCluster(t)
			cluster := c.clusterOf(c.seats[0])
			_, leader := c.agreed(c.seats, 3, 3)
			c.submit(leader)
			fault(c, leader)
			c.setAll(0)
			corrected := time.Now()

			// A new leader has none of the old one's memory, and every node must present a valid certificate to it.
			_, leader = c.agreed(c.seats, 3, 3)
			c.submit(leader)
			leader.end(syscall.SIGKILL)
			_, next := c.agreed(without(c.seats, leader), 3, 2)
			leader.start()
			leader.ready()
			c.agreed(c.seats, 3, 3)
			c.submit(next)
			c.api.wait(c.runs[len(c.runs)-1]).ends(t, 0, "s=passed")
			t.Logf("a run has passed under a new leader %s after the correction", time.Since(corrected).Round(time.Second))

			ticks := len(c.list(next, "--workflow", "tick"))
			testkit.Within(t, 3*time.Minute, "the schedule fires", func() bool { return len(c.list(next, "--workflow", "tick")) > ticks })
			t.Logf("the schedule has fired %s after the correction", time.Since(corrected).Round(time.Second))
			for _, s := range c.seats {
				if got := c.clusterOf(s); got != cluster {
					t.Errorf("%s is of cluster %s, want %s", s.dir, got, cluster)
				}
				if got := c.list(s, "--workflow", "submitted"); !slices.Equal(got, c.runs) {
					t.Errorf("%s lists the runs %v, want %v", s.dir, got, c.runs)
				}
			}
			soon := time.Now().Add(time.Minute).UTC().Format(time.RFC3339)
			if got := c.list(next, "--workflow", "submitted", "--until", soon); !slices.Contains(got, c.runs[len(c.runs)-1]) {
				t.Errorf("the runs until now are %v, without the last of %v", got, c.runs)
			}
		})
	}
}

func newClockedCluster(t *testing.T) *clockedCluster {
	t.Helper()
	c := &clockedCluster{council: newCouncil(t)}
	c.bin = clockBinary(t)
	c.raftMultiplier = 3
	c.more = "node_certificates: 1h\n"
	c.seatEnv = func(s *seat) []string { return clockEnv(t, s.dir) }
	for _, zone := range []string{"z1", "z2", "z3"} {
		c.add(zone, 3)
	}
	for _, s := range c.seats {
		s.ready()
	}
	c.api = c.fleet(c.seats[0])
	var token struct{ Secret string }
	c.api.must("agent", "token", "create", "-o", "json").decode(t, &token)
	c.api.must("agent", "join", c.seats[0].NodeAddr, "--token", token.Secret, "--data", c.api.path("h1"))
	c.agent = c.api.host("h1", c.api.path("h1"), true, clockEnv(t, c.api.path("h1"))...)
	c.api.must("repo", "link", serveScheduledRepo(t), "--forge", "git")
	c.eventually("the link has the schedule", func() bool { return strings.Contains(c.api.must("repo", "ls", "-o", "json").stdout, "* * * * *") })
	return c
}

// serveScheduledRepo returns the URL of a repository whose workflow tick runs every minute.
func serveScheduledRepo(t *testing.T) string {
	t.Helper()
	root, git := t.TempDir(), needs.Program(t, "git")
	bare := filepath.Join(root, "tick.git")
	out, err := exec.Command(git, "init", "--bare", "--initial-branch", "main", bare).CombinedOutput()
	if err != nil {
		t.Fatalf("git init: %v: %s", err, out)
	}
	work := forgetest.NewClone(t, bare)
	work.Commit("Add a schedule", map[string]string{
		".slipway/tick.yaml": `{ name: tick, on: { schedule: "* * * * *" }, timeout: 1h, steps: [{ id: a, executor: process, run: date }] }`,
	})
	work.Push("HEAD:refs/heads/main")
	server := httptest.NewServer(&cgi.Handler{Path: git, Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + root, "GIT_HTTP_EXPORT_ALL=1"}})
	t.Cleanup(server.Close)
	return server.URL + "/tick.git"
}

func (c *clockedCluster) setAll(ahead time.Duration) {
	setClockFile(c.t, c.agent.dir, ahead)
	for _, s := range c.seats {
		setClockFile(c.t, s.dir, ahead)
	}
}

func (c *clockedCluster) submit(s *seat) {
	c.t.Helper()
	c.api.URL = s.URL
	workflow := `{ name: submitted, timeout: 10m, checkout: false, steps: [{ id: s, executor: process, run: "true" }] }`
	c.runs = append(c.runs, c.api.submit(workflow).ID)
}

// list returns the IDs of the runs that a member lists, oldest first.
func (c *clockedCluster) list(s *seat, filters ...string) (ids []string) {
	c.t.Helper()
	c.api.URL = s.URL
	var page struct{ Runs []struct{ ID string } }
	c.api.must(append([]string{"runs", "ls", "-o", "json"}, filters...)...).decode(c.t, &page)
	for _, r := range slices.Backward(page.Runs) {
		ids = append(ids, r.ID)
	}
	return ids
}

// awaitTickAfter waits until the schedule has fired at least that far in the future.
func (c *clockedCluster) awaitTickAfter(s *seat, ahead time.Duration) {
	c.t.Helper()
	since := time.Now().Add(ahead).UTC().Format(time.RFC3339)
	c.eventually("the schedule fires early", func() bool { return len(c.list(s, "--workflow", "tick", "--since", since)) > 0 })
}

// awaitCertificateAfter waits until a member presents a certificate that starts at least that far in the future.
func (c *clockedCluster) awaitCertificateAfter(s *seat, ahead time.Duration) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("the certificate of %s starts in %s", s.dir, ahead), func() bool {
		config := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{pki.ProtoJoin}} //nolint:gosec // the certificate is invalid on purpose
		conn, err := tls.Dial("tcp", s.NodeAddr, config)
		if err != nil {
			return false
		}
		defer conn.Close()
		return time.Until(conn.ConnectionState().PeerCertificates[0].NotBefore) > ahead
	})
}

func (h *host) awaitLog(text string) {
	h.f.t.Helper()
	h.f.eventually(h.name+" logs "+text, func() bool {
		log, _ := os.ReadFile(h.log)
		return strings.Contains(string(log), text)
	})
}
