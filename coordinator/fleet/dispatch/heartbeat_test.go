package dispatch

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func (a *agent) beat(ps ...wire.Progress) error {
	req := &pb.HeartbeatRequest{Incarnation: a.incarnation}
	for i := range ps {
		req.Attempts = append(req.Attempts, wire.ProgressMessage(&ps[i]))
	}
	res, err := a.client.Heartbeat(a.bed.t.Context(), req)
	if err == nil && !res.GetKnown() {
		return ci.Errorf(ci.Conflict, "not known")
	}
	return err
}

func TestHeartbeatNeedsAQuorum(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a := b.registered("n1")
	if err := a.beat(); err != nil {
		t.Fatal(err)
	}
	if b.verifies.Load() != 1 {
		t.Errorf("%d verifications", b.verifies.Load())
	}
	b.noLeader.Store(true)
	if err := a.beat(); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("without a leader: %v", err)
	}
}

func TestTheReconnectWindowGrowsWithTheConnectedAgents(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a := b.registered("n1")
	connected := 0
	for _, c := range []struct {
		agents int
		want   time.Duration
	}{
		{1, 3 * time.Millisecond},
		{10, 30 * time.Millisecond},
		{5000, b.service.cfg.SuspectAfter / 4},
	} {
		for ; connected < c.agents; connected++ {
			if _, err := b.service.hub.open(ci.AgentID(strconv.Itoa(connected))); err != nil {
				t.Fatal(err)
			}
		}
		res, err := a.client.Heartbeat(t.Context(), &pb.HeartbeatRequest{Incarnation: a.incarnation})
		if err != nil {
			t.Fatal(err)
		}
		if got := res.GetReconnectWindowSeconds(); got != c.want.Seconds() {
			t.Errorf("%d agents: window of %v s, want %s", c.agents, got, c.want)
		}
	}
}

func TestHeartbeatsAreBatched(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	var agents []*agent
	for _, n := range []string{"n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8"} {
		agents = append(agents, b.registered(n))
	}
	if err := agents[0].beat(); err != nil { // the next batch has to pause
		t.Fatal(err)
	}
	before := b.verifies.Load()
	var g errgroup.Group
	for _, a := range agents {
		g.Go(func() error { return a.beat() })
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	if n := b.verifies.Load() - before; n >= int64(len(agents)) {
		t.Errorf("%d heartbeats took %d verifications", len(agents), n)
	}
}

func TestProgressIsWrittenOnce(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a := b.registered("n1")
	run, id := b.run()
	b.assign(run, id, "n1")
	b.do(&state.AcceptAttempt{Run: run, Step: "build", Attempt: id, Fence: 1, Agent: "n1"})
	p := wire.Progress{Attempt: id, Fence: 1, State: ci.AttemptRunning, StartedAt: time.Unix(7, 0), Progress: 0.5, Note: "half", ImageDigest: "sha256:x"}
	for range 3 {
		if err := a.beat(p); err != nil {
			t.Fatal(err)
		}
	}
	at := b.attempt(run, id)
	if at.State != ci.AttemptRunning || at.Progress != 0.5 || at.Note != "half" || at.ImageDigest != "sha256:x" || !at.StartedAt.Equal(time.Unix(7, 0)) {
		t.Errorf("attempt: %+v", at)
	}
	if n := b.log.Count("attempt.progress"); n != 1 {
		t.Errorf("%d entries for one piece of news", n)
	}
	p.Progress = 0.6
	stale, odd := p, p
	stale.Fence, stale.Progress = 9, 0.9
	odd.State = ci.AttemptSucceeded
	if err := a.beat(stale, odd, p, wire.Progress{Attempt: "nobody", State: ci.AttemptRunning}); err != nil {
		t.Fatal(err)
	}
	if at := b.attempt(run, id); at.Progress != 0.6 || at.State != ci.AttemptRunning {
		t.Errorf("attempt: %+v", at)
	}
	b.log.breakWith(ci.Errorf(ci.Unavailable, "no leader"))
	p.Progress = 0.7
	if err := a.beat(p); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("an uncommitted batch was acknowledged: %v", err)
	}
}

// Oversized text from one agent or step blocks no heartbeat, and is written only once.
func TestLongWordsAreCut(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a := b.registered("n1")
	run, id := b.run()
	b.assign(run, id, "n1")
	b.do(&state.AcceptAttempt{Run: run, Step: "build", Attempt: id, Fence: 1, Agent: "n1"})
	long := strings.Repeat("é", 100<<10)
	req := &pb.HeartbeatRequest{Incarnation: a.incarnation, Refuses: long, Attempts: []*pb.AttemptProgress{
		wire.ProgressMessage(&wire.Progress{Attempt: id, Fence: 1, State: ci.AttemptRunning, Note: long, ImageDigest: long}),
	}}
	for range 3 {
		if res, err := a.client.Heartbeat(t.Context(), req); err != nil || !res.GetKnown() {
			t.Fatalf("%v, %v", res, err)
		}
	}
	if at := b.attempt(run, id); len(at.Note) != maxNote || len(at.ImageDigest) != maxName {
		t.Errorf("a note of %d bytes, a digest of %d", len(at.Note), len(at.ImageDigest))
	}
	if p, r := b.log.Count("attempt.progress"), b.log.Count("agent.refuses"); p != 1 || r != 1 {
		t.Errorf("%d entries of progress and %d of a refusal", p, r)
	}
	full := make([]state.ProgressItem, progressItems)
	for i := range full {
		full[i] = state.ProgressItem{
			Run: run, Step: strings.Repeat("s", 128), Attempt: id, Fence: 1 << 40, Agent: "01jz00000000000000000000000", Incarnation: 1 << 40,
			State: ci.AttemptRunning, StartedAt: time.Now(), Progress: 0.123456789, Note: long[:maxNote], ImageDigest: long[:maxName],
			Usage: ci.Usage{CPU: 1 << 60, MaxMemory: 1 << 60, ReadBytes: 1 << 60, WriteBytes: 1 << 60},
		}
	}
	data, err := statetest.EncodeEntry(state.Entry{Commands: []state.Command{{Op: &state.Progress{Items: full}}}})
	if err != nil || len(data) > 192<<10 {
		t.Errorf("a full command of progress has %d bytes, more than the log takes: %v", len(data), err)
	}
}

func (b *fixture) lead() (stop func()) {
	b.service.BeginTerm()
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("liveness", func(ctx context.Context) {
		if err := b.service.Liveness(ctx); err != nil {
			b.t.Errorf("liveness: %v", err)
		}
	})
	return func() { _ = tasks.Stop() }
}

func TestLiveness(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a := b.registered("n1")
	stop := b.lead()
	defer stop()
	if err := a.beat(); err != nil { // without a first heartbeat, the grace period would apply
		t.Fatal(err)
	}
	stateOf := func() ci.AgentState { return b.store.View().Agent("n1").State }
	b.eventually("the agent is flagged", func() bool { return stateOf() == ci.AgentSilent })
	if err := a.beat(); err != nil {
		t.Fatal(err)
	}
	b.eventually("the flag is taken away", func() bool { return stateOf() == ci.AgentReady })
	b.eventually("who was heard is recorded", func() bool {
		if err := a.beat(); err != nil {
			t.Fatal(err)
		}
		return b.log.Count("agent.checkpoint") > 0
	})
}

// An agent is deregistered when it leaves or has been silent for two weeks, unless it holds work.
func TestLeave(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a := b.registered("n1")
	if _, err := a.client.Leave(t.Context(), &pb.LeaveRequest{Incarnation: a.incarnation}); err != nil {
		t.Fatal(err)
	}
	if b.store.View().Agent("n1") != nil {
		t.Error("it is listed still")
	}
	b.registered("n2")
	b.registered("n3")
	run, id := b.run()
	b.assign(run, id, "n3")
	b.do(&state.AgentSilent{ID: "n2"})
	b.do(&state.AgentSilent{ID: "n3"})
	seen := b.store.View().Agent("n2").Seen
	b.service.BeginTerm()
	for _, tc := range []struct {
		silence time.Duration
		leave   int
	}{{forgetAfter - time.Hour, 0}, {forgetAfter, 1}} {
		b.service.cfg.Now = func() ci.ClusterTime { return seen.Add(tc.silence) }
		if ops := b.service.livenessOps(time.Now()); len(ops) != tc.leave {
			t.Errorf("silent for %s: %v", tc.silence, ops)
		}
	}
}

func TestLeaveWithAnAttempt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		accepted bool
		want     ci.AttemptState
	}{
		"an ignored assignment is revoked": {false, ci.AttemptUnaccepted},
		"an accepted one keeps the agent":  {true, ci.AttemptAccepted},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			a := b.registered("n1")
			run, id := b.run()
			b.assign(run, id, "n1")
			if c.accepted {
				_, err := a.client.Accept(t.Context(), &pb.AcceptRequest{Incarnation: a.incarnation, Attempt: string(id), Fence: b.attempt(run, id).Fence})
				if err != nil {
					t.Fatal(err)
				}
			}
			_, err := a.client.Leave(t.Context(), &pb.LeaveRequest{Incarnation: a.incarnation})
			listed := b.store.View().Agent("n1") != nil
			got := b.attempt(run, id).State
			if listed != c.accepted || got != c.want {
				t.Errorf("listed: %t, the attempt is %s, error: %v", listed, got, err)
			}
		})
	}
}

// A new leader gives all agents a grace period, but agents that were silent stay silent.
func TestLivenessOfANewTerm(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for _, id := range []ci.AgentID{"old", "mute"} {
		b.do(&state.RegisterAgent{Agent: ci.Agent{ID: id, Name: string(id), BootID: "b", Slots: 1}})
	}
	b.do(&state.AgentSilent{ID: "mute"})
	now := time.Now()
	b.service.cfg.Now = func() ci.ClusterTime { return b.log.now().Add(minGrace) }
	b.service.liveness.begin(now, b.store.View().Agents(), b.service.cfg.Checkpoint, b.service.grace())
	if ops := b.service.livenessOps(now); len(ops) != 0 {
		t.Errorf("at the start of a term: %v", ops)
	}
	for at := now; at.Before(now.Add(minGrace)); at = at.Add(time.Second) {
		if ops := b.service.livenessOps(at); len(ops) != 0 {
			t.Errorf("after %s of a term: %v", at.Sub(now), ops)
		}
	}
	ops := b.service.livenessOps(now.Add(minGrace))
	if len(ops) != 1 {
		t.Fatalf("after a silent term: %d ops", len(ops))
	}
	if op, ok := ops[0].(*state.AgentSilent); !ok || op.ID != "old" {
		t.Errorf("got %+v", ops[0])
	}
}
