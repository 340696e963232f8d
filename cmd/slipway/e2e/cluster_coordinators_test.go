//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
)

// council is coordinators of one cluster, each a process of its own on loopback.
type council struct {
	t     testing.TB
	bin   string
	home  string
	store objectstore.Config
	seats []*seat
	seeds []string
	more  string // settings of each

	caFile         string        // verifies the API if it has TLS
	deadAfter      time.Duration // 0 means a minute
	raftMultiplier int           // 0 means 1, the fastest failover

	seatEnv func(*seat) []string // optional
}

// seat is one coordinator.
type seat struct {
	c      *council
	dir    string
	config string
	proc   *launch.Process

	Node      string `json:"node"`
	NodeAddr  string `json:"node_address"`
	URL       string `json:"url"`
	TokenFile string `json:"token_file"`
}

func newCouncil(t testing.TB) *council {
	t.Helper()
	return councilOn(t, s3devtest.Start(t))
}

func councilOn(t testing.TB, store objectstore.Config) *council {
	t.Helper()
	bin, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	c := &council{t: t, bin: bin, home: t.TempDir(), store: store}
	if out, code := c.slipway("", "cluster", "init", "--secret", filepath.Join(c.home, "secret")); code != 0 {
		t.Fatalf("cluster init: %s", out)
	}
	return c
}

// free returns an address for a server that starts later.
func free(t testing.TB) string {
	t.Helper()
	addresses, err := freeport.Reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	return addresses[0]
}

// add writes the configuration of one more and starts it; a secret is the file that it
// has instead of the cluster's.
func (c *council) add(zone string, expect int, secret ...string) *seat {
	c.t.Helper()
	s := &seat{c: c, dir: filepath.Join(c.home, fmt.Sprint("c", len(c.seats)))}
	s.config = s.dir + ".yaml"
	gossip := free(c.t)
	secret = append(secret, filepath.Join(c.home, "secret"))
	c.seeds = append(c.seeds, gossip)
	text := fmt.Sprintf(`data_dir: %s
zone: %s
listen: %s
node_listen: %s
gossip_listen: %s
seeds: [%s]
bootstrap_expect: %d
secret_file: %s
membership: { stabilise: 1s, dead_after: %s }
agents: { heartbeat: 1s, suspect_after: 4s }
store: { endpoint: %q, region: us-east-1, bucket: %s, path_style: true, access_key: %s, secret_key: %s }
%s`, s.dir, zone, free(c.t), free(c.t), gossip, strings.Join(c.seeds, ", "), expect, secret[0], cmp.Or(c.deadAfter, time.Minute),
		c.store.Endpoint, c.store.Bucket, c.store.AccessKey, c.store.SecretKey, c.more)
	if err := os.WriteFile(s.config, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.seats = append(c.seats, s)
	c.t.Cleanup(func() { s.end(syscall.SIGKILL) })
	s.start()
	return s
}

func (s *seat) start() {
	s.c.t.Helper()
	timing := fmt.Sprint("raft_multiplier=", max(1, s.c.raftMultiplier))
	cmd := exec.Command(s.c.bin, "coordinator", "--config", s.config, "--set", timing, "-o", "json")
	cmd.Env, cmd.Dir = s.c.environ(""), s.c.home
	if s.c.seatEnv != nil {
		cmd.Env = append(cmd.Env, s.c.seatEnv(s)...)
	}
	s.proc = startProcess(s.c.t, cmd, s.dir+".log")
}

func (s *seat) ready() {
	s.c.t.Helper()
	if err := s.proc.Ready(patience, s); err != nil {
		s.c.t.Fatal(err)
	}
}

// end sends a signal and waits for the end; the exit code.
func (s *seat) end(sig syscall.Signal) int { s.c.t.Helper(); return stopProcess(s.c.t, s.proc, sig) }

func (c *council) eventually(what string, ok func() bool) {
	c.t.Helper()
	testkit.Within(c.t, patience, what, ok, func() any {
		logs := ""
		for _, s := range c.seats {
			logs += "\n--- " + s.dir + "\n" + launch.Tail(s.dir+".log", 4000)
		}
		return logs
	})
}

func (c *council) environ(server string) []string {
	env := []string{"HOME=" + c.home, "XDG_STATE_HOME=" + c.home, "XDG_CONFIG_HOME=" + c.home, "PATH=" + os.Getenv("PATH")}
	if server != "" {
		token, err := os.ReadFile(c.seats[0].TokenFile)
		if err != nil {
			c.t.Fatal(err)
		}
		env = append(env, "SLIPWAY_URL="+server, "SLIPWAY_CA_FILE="+c.caFile, "SLIPWAY_TOKEN="+strings.TrimSpace(string(token)))
	}
	return env
}

// slipway runs a verb against one server; what it printed, and the exit code.
func (c *council) slipway(server string, args ...string) (string, int) {
	c.t.Helper()
	cmd := exec.Command(c.bin, args...)
	cmd.Env, cmd.Dir = c.environ(server), c.home
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return out.String() + errs.String(), cmd.ProcessState.ExitCode()
	}
	return out.String(), 0
}

func (c *council) must(server string, args ...string) string {
	c.t.Helper()
	out, code := c.slipway(server, args...)
	if code != 0 {
		c.t.Fatalf("slipway %s: exit code %d\n%s", strings.Join(args, " "), code, out)
	}
	return out
}

// clusterStatus is what a member says.
type clusterStatus struct {
	Leader  string
	Epoch   string
	Members []struct {
		Node, Zone     string
		Voter, Answers bool
	}
	Warnings  []string
	Tolerates int
}

func (c *council) status(s *seat) (st clusterStatus) {
	c.t.Helper()
	out, code := c.slipway(s.URL, "cluster", "status", "-o", "json")
	if code != 0 {
		return st
	}
	if err := json.Unmarshal([]byte(out), &st); err != nil {
		c.t.Fatalf("%v: %s", err, out)
	}
	return st
}

// agreed waits until all the seats say the same of leader and members, with so
// many voters that answer, and returns it and the seat that leads.
func (c *council) agreed(seats []*seat, members, voters int) (clusterStatus, *seat) {
	c.t.Helper()
	var st clusterStatus
	var leader *seat
	c.eventually(fmt.Sprintf("all agree on %d members, of which %d vote and answer", members, voters), func() bool {
		leader = nil
		for i, s := range seats {
			now := c.status(s)
			live := 0
			for _, m := range now.Members {
				if m.Voter && m.Answers {
					live++
				}
			}
			if now.Leader == "" || live != voters || len(now.Members) != members || i > 0 && now.Leader != st.Leader {
				return false
			}
			st = now
			if s.Node == now.Leader {
				leader = s
			}
		}
		return leader != nil
	})
	return st, leader
}

func without(all []*seat, gone *seat) []*seat {
	return slices.DeleteFunc(slices.Clone(all), func(s *seat) bool { return s == gone })
}

// TestE2ECoordinators: three processes make a cluster; it lives through kill -9 of
// its leader, a restart, a newcomer, a removal, SIGTERM and a restored state.
//
//test:suite e2e core
//test:once
func TestE2ECoordinators(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	begun := time.Now()
	for _, zone := range []string{"z1", "z2", "z3"} {
		c.add(zone, 3)
	}
	for _, s := range c.seats {
		s.ready()
	}
	st, leader := c.agreed(c.seats, 3, 3)
	if st.Tolerates != 1 || len(st.Warnings) > 0 {
		t.Errorf("a cluster as it should be says %+v", st)
	}
	t.Logf("three coordinators are a cluster %s after their start", time.Since(begun).Round(time.Millisecond))

	for _, s := range c.seats {
		if out := c.must(s.URL, "cluster", "log"); !strings.Contains(out, `"op":"cluster.init"`) || !strings.Contains(out, `"op":"token.create"`) {
			t.Errorf("the log: %s", out)
		}
	}

	killed := time.Now()
	leader.end(syscall.SIGKILL)
	rest := without(c.seats, leader)
	st, _ = c.agreed(rest, 3, 2)
	t.Logf("another leads, and all agree, %s after kill -9 of the leader", time.Since(killed).Round(time.Millisecond))
	if !strings.Contains(strings.Join(st.Warnings, " "), leader.Node+" does not answer") {
		t.Errorf("no word of the one that is away: %q", st.Warnings)
	}
	leader.start()
	leader.ready()
	_, leader = c.agreed(c.seats, 3, 3)

	saved := filepath.Join(c.home, "saved")
	c.must(without(c.seats, leader)[0].URL, "cluster", "snapshot", "save", saved)
	fourth := c.add("z1", 0)
	fourth.ready()
	_, leader = c.agreed(c.seats, 4, 3) // an even number of voters is worth no more
	if out, code := c.slipway(leader.URL, "cluster", "remove", fourth.Node); code != 2 || !strings.Contains(out, "--yes") {
		t.Errorf("removed without asking: %d, %s", code, out)
	}
	c.must(leader.URL, "cluster", "remove", fourth.Node, "--yes", "--reason", "a test")
	c.seats = without(c.seats, fourth)
	_, leader = c.agreed(c.seats, 3, 3)

	asked := without(c.seats, leader)[0]
	c.must(asked.URL, "cluster", "snapshot", "restore", saved, "--yes")
	st, leader = c.agreed(c.seats, 3, 3)
	if st.Epoch != "2" {
		t.Errorf("epoch %s after a restore", st.Epoch)
	}
	if out := c.must(asked.URL, "audit", "ls", "-o", "json"); !strings.Contains(out, "cluster.restore") {
		t.Errorf("the audit does not have the restore: %s", out)
	}

	told := time.Now()
	if code := leader.end(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d after SIGTERM", code)
	}
	t.Logf("SIGTERM ended the leader after %s", time.Since(told).Round(time.Millisecond))
	c.agreed(without(c.seats, leader), 3, 2)
}
