package coordinator

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/pki"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// writes submits runs through each member in turn. It retries each run with the same idempotency key until it
// is acknowledged.
type writes struct {
	f  *testCluster
	mu sync.Mutex
	// acked maps keys to runs; last is when the last one was acknowledged.
	acked map[string]string
	last  time.Time
	twice []string
}

func (w *writes) run(ctx context.Context, name string) {
	for i := 0; ctx.Err() == nil; i++ {
		key := fmt.Sprint(name, "-", i)
		for try := i; ctx.Err() == nil; try++ {
			s := w.f.members[try%3]
			if s.wired() == nil {
				continue
			}
			callCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
			res, err := w.f.client(s).runs.SubmitRun(callCtx, &pb.SubmitRunRequest{WorkflowYaml: idleWorkflow, IdempotencyKey: key})
			cancel()
			if err == nil {
				w.ack(key, res.GetRun().GetId())
				break
			}
			if k := ci.KindOf(err); k != ci.Unavailable && k != ci.Canceled && k != ci.Unauthenticated {
				w.f.t.Errorf("%s: %v", key, err)
			}
			select {
			case <-ctx.Done():
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
}

func (w *writes) ack(key, run string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if was, ok := w.acked[key]; ok && was != run {
		w.twice = append(w.twice, key)
	}
	w.acked[key], w.last = run, time.Now()
}

func (w *writes) since(t time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last.After(t)
}

func (w *writes) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.acked)
}

// Leaders are killed while clients write through all members. Every acknowledged write exists exactly once.
//
//test:core
//test:long
func TestClusterLosesNoWrites(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	killLeadersUnderWrites(t, newTestCluster(t, nil))
}

// When a peer's address changes, hashicorp/raft 1.7.3 rewrites the peer while updateLastAppended reads
// its ID without the lock. The ID stays the same, but the race detector reports it.
//
//test:norace
func TestClusterLosesNoWritesWhenMembersMove(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	killLeadersUnderWrites(t, newTestCluster(t, func(c *Config) { c.NodeListen = "127.0.0.1:0" }))
}

func killLeadersUnderWrites(t *testing.T, f *testCluster) {
	w := &writes{f: f, acked: map[string]string{}}
	writers := lifecycle.NewTasks(context.Background())
	for i := range 3 {
		writers.Go("writer", func(ctx context.Context) { w.run(ctx, fmt.Sprint("w", i)) })
	}
	var back []time.Duration
	for round := range 3 {
		before := w.count()
		eventually(t, "writes before the kill", func() bool { return w.count() > before+5 })
		victim := f.leader()
		killed := time.Now()
		victim.kill()
		dead := time.Now()
		eventually(t, "writes after the kill", func() bool { return w.since(dead) })
		w.mu.Lock()
		back = append(back, w.last.Sub(killed))
		w.mu.Unlock()
		t.Logf("round %d: writes were back %s after the kill", round, back[round].Round(time.Millisecond))
		victim.start()
		victim.waitReady()
	}
	_ = writers.Stop()
	slices.Sort(back)
	t.Logf("writes back after a leader was killed: p50 %s, p95 %s; %d writes", back[len(back)/2].Round(time.Millisecond), back[len(back)-1].Round(time.Millisecond), len(w.acked))
	if len(w.twice) > 0 {
		t.Errorf("acknowledged as two runs: %v", w.twice)
	}
	for i, s := range f.members {
		c := s.wired()
		if err := c.node.Verify(t.Context()); err != nil {
			t.Fatal(err)
		}
		v := c.store.View()
		runs := 0
		v.RunsDesc("", func(*ci.Run) bool { runs++; return true })
		for key, run := range w.acked {
			if v.Run(ci.RunID(run)) == nil {
				t.Errorf("member %d: run %s of %s was acknowledged and is lost", i, run, key)
			}
		}
		// Each writer's last, unacknowledged run may exist too.
		if extra := runs - len(w.acked); extra < 0 || extra > 3 {
			t.Errorf("member %d: %d runs for %d acknowledged keys", i, runs, len(w.acked))
		}
	}
}

// A member without a leader serves reads, marks them as possibly stale, and refuses writes.
func TestClusterWithoutALeader(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newTestCluster(t, nil)
	last := f.followers()[0]
	c := f.client(last)
	res, err := c.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: idleWorkflow})
	if err != nil {
		t.Fatal(err)
	}
	run := res.GetRun().GetId()
	fresh := f.get(last, run, "")
	if fresh.Get("Slipway-Index") == "" || fresh.Get("Slipway-Age") == "" || fresh.Get("Slipway-Stale") != "" {
		t.Errorf("a follower says of itself: %v", fresh)
	}
	if of := f.get(f.leader(), run, fresh.Get("Slipway-Index")); of.Get("Slipway-Index") == "" || of.Get("Slipway-Age") != "" {
		t.Errorf("the leader says of itself: %v", of)
	}
	for _, s := range f.members {
		if s != last {
			s.kill()
		}
	}
	eventually(t, "the last one miss its leader", func() bool { _, ok := last.wired().node.LeaderID(); return !ok })
	if stale := f.get(last, run, ""); stale.Get("Slipway-Stale") != "true" || stale.Get("Slipway-Age") == "" {
		t.Errorf("a member without a leader says of itself: %v", stale)
	}
	_, err = c.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: idleWorkflow})
	if ci.KindOf(err) != ci.Unavailable || err == nil || !strings.Contains(err.Error(), "no leader") || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("a write without a leader: %v", err)
	}
	why, err := c.runs.ExplainStep(t.Context(), &pb.ExplainStepRequest{Run: run, Step: "build"})
	if err != nil || why.GetStep().GetWaitReason().GetCode() != string(ci.WaitNoQuorum) {
		t.Errorf("why a step waits without a leader: %v, %v", why, err)
	}
	// A read that requires an index which the member has not applied fails.
	if code := f.ask(last, run, "1.99999999").StatusCode; code != http.StatusServiceUnavailable {
		t.Errorf("behind what the caller has seen: %d", code)
	}
	if code := f.ask(last, run, "yesterday").StatusCode; code != http.StatusBadRequest {
		t.Errorf("an odd index: %d", code)
	}
}

// get returns the headers of a response.
func (f *testCluster) get(s *testMember, run, seen string) http.Header {
	f.t.Helper()
	res := f.ask(s, run, seen)
	if res.StatusCode != http.StatusOK {
		f.t.Fatalf("GetRun: %s", res.Status)
	}
	return res.Header
}

func (f *testCluster) ask(s *testMember, run, seen string) *http.Response {
	f.t.Helper()
	c := f.client(s)
	req, err := http.NewRequestWithContext(f.t.Context(), http.MethodPost, c.url+"/slipway.v1.RunService/GetRun", strings.NewReader(`{"run":"`+run+`"}`))
	if err != nil {
		f.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer "+f.token)
	req.Header.Set("Slipway-Forwarded", "me") // ignored unless a member sends it
	if seen != "" {
		req.Header.Set("Slipway-Seen", seen)
	}
	res, err := c.http.Do(req)
	if err != nil {
		f.t.Fatal(err)
	}
	_ = res.Body.Close()
	return res
}

// agentAt starts an agent that connects to the address that at returns.
func (f *testCluster) agentAt(at func() string) *fakeAgent {
	f.t.Helper()
	bundle, err := f.ca.Issue(pki.RoleAgent, id.New(), nil, time.Hour)
	if err != nil {
		f.t.Fatal(err)
	}
	source, err := pki.NewSource(bundle)
	if err != nil {
		f.t.Fatal(err)
	}
	bucket, err := objectstore.Open(f.t.Context(), f.store)
	if err != nil {
		f.t.Fatal(err)
	}
	a := &fakeAgent{
		t: f.t, tls: source, addr: at, bucket: bucket,
		tasks: lifecycle.NewTasks(context.Background()), dir: f.t.TempDir(), jobs: map[ci.AttemptID]*job{},
	}
	a.tasks.Go("agent", a.run)
	f.t.Cleanup(func() {
		_ = a.tasks.Stop()
		bucket.Close()
	})
	return a
}

const slowWorkflow = `
name: slow
steps:
  - id: build
    executor: process
    run: |
      echo begun
      while [ ! -e %s ]; do sleep 0.1; done
      echo done
`

// An agent on a follower keeps working through a leader change and is never marked silent. Another member can
// read its log.
func TestClusterAgentOnAFollower(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newTestCluster(t, func(c *Config) { c.SuspectAfter, c.LostAfter = 5*time.Second, 30*time.Second })
	leader, followers := f.leader(), f.followers()
	mine, other := followers[0], followers[1]
	a := f.agentAt(func() string { return mine.currentInfo().NodeAddr })
	flag := filepath.Join(t.TempDir(), "go")
	runs := f.client(other).runs
	res, err := runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: fmt.Sprintf(slowWorkflow, flag)})
	if err != nil {
		t.Fatal(err)
	}
	run := res.GetRun().GetId()
	tail := func(s *testMember, cursor string) (text, next string, end bool) {
		t.Helper()
		for text == "" && !end {
			page, err := f.client(s).runs.ReadLog(t.Context(), &pb.ReadLogRequest{Run: run, Step: "build", Cursor: cursor, WaitSeconds: 20})
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range page.GetRecords() {
				text += string(r.GetData())
			}
			cursor, end = page.GetCursor(), page.GetEnd()
		}
		return text, cursor, end
	}
	if text, _, _ := tail(leader, ""); text != "begun" {
		t.Errorf("through the leader: %q", text)
	}
	text, cursor, _ := tail(other, "")
	if text != "begun" {
		t.Errorf("through the other follower: %q", text)
	}
	// Orders find the agent too, from any member.
	if _, err := f.client(other).admin.GetAgentDisk(t.Context(), &pb.GetAgentDiskRequest{Agent: "builder"}); err != nil {
		t.Errorf("an order through another member: %v", err)
	}

	watching := lifecycle.NewTasks(context.Background())
	watching.Go("watch", func(ctx context.Context) { other.failIfSuspected(ctx, a.tls.Identity().NodeID) })
	leader.kill()
	f.leader()
	if _, err := f.client(other).runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: idleWorkflow}); err != nil {
		t.Logf("a write right after: %v", err)
	}
	touch(t, flag)
	if text, _, _ := tail(other, cursor); text != "done" {
		t.Errorf("after the change of the leader: %q", text)
	}
	done := final(t, runs, run)
	if n := len(done.GetSteps()[0].GetAttempts()); done.GetState() != "passed" || n != 1 {
		t.Errorf("the run is %s after %d attempts", done.GetState(), n)
	}
	_ = watching.Stop()
}

// failIfSuspected fails the test if the agent is marked silent or its attempts are lost.
func (s *testMember) failIfSuspected(ctx context.Context, agent string) {
	for ctx.Err() == nil {
		v := s.wired().store.View()
		if a := v.Agent(ci.AgentID(agent)); a != nil && a.State == ci.AgentSilent {
			s.t.Error("the agent was called silent")
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond):
		}
	}
}
