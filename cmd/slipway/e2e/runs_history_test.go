//go:build e2e

package e2e

import (
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/spec"
)

// historyRuns is how many finished runs a fleet has in TestE2EHistory.
const historyRuns = 50_000

// TestE2EHistory kills a fleet with many finished runs and a running step. The runs are kept
// and the step continues. The restart time is only logged, because it depends on the machine.
//
//test:once
func TestE2EHistory(t *testing.T) {
	// Alone: beside floods of logs it would measure those.
	f := startFleet(t, noDocker())
	first := f.run(head + "steps: [{ id: a, run: echo first }]\n")
	f.terminate()
	begin := time.Now()
	last := f.remember(historyRuns)
	t.Logf("%d runs put into the log in %s", historyRuns, time.Since(begin).Round(time.Millisecond))
	// And a step runs on through all of it.
	f.restart()
	gate := f.path("go")
	running := f.submit(slowStep(gate))
	f.awaitLog(running.ID+"/slow", "up")
	for range 2 {
		t.Logf("ready after %s; RSS %s", f.readyIn(), f.rss())
		f.kill()
	}
	f.lift(gate)
	f.restart()
	running = f.wait(running.ID)
	running.ends(t, 1, "slow=failed(exit_code)")
	if a := running.step(t, "slow").last(t); running.tries() != "slow=1" || a.ExitCode == nil || *a.ExitCode != 7 || f.rawLog(running.ID+"/slow") != slowLog() {
		t.Errorf("the step that ran on: attempts %s, %+v", running.tries(), a)
	}
	if r := f.show(last); r.State != "passed" || !r.Final {
		t.Errorf("the last run is %s", r.State)
	}
	if got := f.rawLog(first.ID + "/a"); got != "first\n" {
		t.Errorf("the first run's log is %q", got)
	}
	again := f.run(head + "steps: [{ id: a, run: exit 0 }]\n")
	if ids := strings.Fields(f.must("runs", "ls", "--limit", "3", "-o", "name").stdout); again.State != "passed" || len(ids) != 3 || ids[0] != again.ID || ids[1] != running.ID || ids[2] != last {
		t.Errorf("a run on top is %s; the newest are %v", again.State, ids)
	}
}

// remember writes finished runs into the log of a fleet that is down, as its
// coordinator would, and returns the last one.
func (f *fleet) remember(runs int) string {
	f.t.Helper()
	store := state.New()
	node := f.openLog(store)
	defer func() {
		if err := node.Close(); err != nil {
			f.t.Error(err)
		}
	}()
	ctx := f.t.Context()
	if err := node.WaitLeader(ctx); err != nil {
		f.t.Fatal(err)
	}
	propose := func(op state.Op) error {
		_, err := node.Propose(ctx, state.Command{Actor: ci.Actor{Kind: ci.ActorToken, Name: "admin"}, Op: op})
		return err
	}
	w, problems := spec.Parse([]byte(head+"steps:\n"+strings.Repeat("- { skip: history, run: exit 0 }\n", 5)), spec.Options{File: "history.yaml"})
	if err := problems.Err(); err != nil {
		f.t.Fatal(err)
	}
	hash, parts, err := state.PackWorkflow(w)
	if err != nil {
		f.t.Fatal(err)
	}
	if err := propose(&parts[0]); err != nil {
		f.t.Fatal(err)
	}
	var all errgroup.Group
	all.SetLimit(512)
	last := ""
	for range runs {
		last = id.New()
		run := ci.Run{ID: ci.RunID(last), Tenant: ci.DefaultTenant, WorkflowHash: hash, Source: ci.Source{SHA: strings.Repeat("ab", 20), Branch: "main"}}
		all.Go(func() error {
			if err := propose(&state.CreateRun{Run: run}); err != nil {
				return err
			}
			return propose(&state.SetRun{Run: run.ID, State: ci.RunPassed})
		})
	}
	if err := all.Wait(); err != nil {
		f.t.Fatal(err)
	}
	return last
}

// openLog opens the coordinator's log of a fleet that is down.
func (f *fleet) openLog(store *state.Store) *consensus.Node {
	f.t.Helper()
	dir := filepath.Join(f.DataDir, "coordinator", "raft")
	authority, err := pki.OpenAuthority(filepath.Join(f.DataDir, "ca"))
	if err != nil {
		f.t.Fatal(err)
	}
	self, err := consensus.NodeID(dir)
	if err != nil {
		f.t.Fatal(err)
	}
	bundle, err := authority.Issue(pki.RoleCoordinator, self, nil, time.Hour)
	if err != nil {
		f.t.Fatal(err)
	}
	identity, err := pki.NewSource(bundle)
	if err != nil {
		f.t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0") // nobody calls: it is alone
	if err != nil {
		f.t.Fatal(err)
	}
	node, err := consensus.Open(consensus.Config{
		Dir: dir, ID: self, ClusterID: f.cluster, Listener: ln, TLS: identity, Store: store, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return node
}

// rss is the memory of the fleet's process.
func (f *fleet) rss() string {
	f.t.Helper()
	raw, err := os.ReadFile("/proc/" + strconv.Itoa(f.PID) + "/status")
	if err != nil {
		f.t.Fatal(err)
	}
	for line := range strings.Lines(string(raw)) {
		if rest, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			kib, err := strconv.Atoi(strings.Fields(rest)[0])
			if err != nil {
				f.t.Fatal(err)
			}
			return fmt.Sprintf("%d MiB", kib>>10)
		}
	}
	f.t.Fatalf("no VmRSS in\n%s", raw)
	return ""
}
