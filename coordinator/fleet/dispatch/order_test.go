package dispatch

import (
	"context"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type orderResult struct {
	answer *pb.AnswerRequest
	err    error
}

// order calls Order in the background.
func (b *fixture) order(agent ci.AgentID, o *pb.AgentOrder, wait time.Duration) <-chan orderResult {
	out := make(chan orderResult, 1)
	tasks := lifecycle.NewTasks(context.Background())
	ctx := b.t.Context()
	tasks.Go("order", func(context.Context) {
		got, err := b.service.Order(ctx, agent, o, wait)
		out <- orderResult{got, err}
	})
	b.t.Cleanup(func() { _ = tasks.Wait() })
	return out
}

func TestOrder(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	if _, err := b.service.Order(t.Context(), "n1", &pb.AgentOrder{Kind: "disk"}, time.Minute); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("nobody there: %v", err)
	}
	a, other := b.registered("n1"), b.registered("n2")
	stream := a.listen(nil)
	stream.next(t)

	answer := b.order("n1", &pb.AgentOrder{Kind: "collect", DryRun: true}, time.Minute)
	msg := stream.next(t)
	if len(msg.GetOrders()) != 1 || msg.GetOrders()[0].GetKind() != "collect" || !msg.GetOrders()[0].GetDryRun() {
		t.Fatalf("order %v", msg)
	}
	name := msg.GetOrders()[0].GetId()
	for _, from := range []struct {
		a    *agent
		text string
	}{{other, "stranger"}, {a, "own"}} {
		if _, err := from.a.client.Answer(t.Context(), &pb.AnswerRequest{Id: name, Evicted: []*pb.DiskEviction{{Name: from.text}}}); err != nil {
			t.Fatal(err)
		}
	}
	if got := <-answer; got.err != nil || got.answer.GetEvicted()[0].GetName() != "own" {
		t.Errorf("got %v, %v", got.answer, got.err)
	}

	answer = b.order("n1", &pb.AgentOrder{Kind: "stop"}, time.Minute)
	name = stream.next(t).GetOrders()[0].GetId()
	if _, err := a.client.Answer(t.Context(), &pb.AnswerRequest{Id: name, Problem: "not me", ProblemKind: "conflict"}); err != nil {
		t.Fatal(err)
	}
	if got := <-answer; ci.KindOf(got.err) != ci.Conflict || got.err.Error() != "not me" {
		t.Errorf("refused: %v", got.err)
	}

	answer = b.order("n1", &pb.AgentOrder{Kind: "disk"}, time.Millisecond)
	if got := <-answer; ci.KindOf(got.err) != ci.Unavailable {
		t.Errorf("silent agent: %v", got.err)
	}
	answer = b.order("n1", &pb.AgentOrder{Kind: "disk"}, time.Minute)
	b.eventually("the order waits", func() bool {
		b.service.orders.mu.Lock()
		defer b.service.orders.mu.Unlock()
		return len(b.service.orders.pending) == 1
	})
	a.listen(nil).next(t) // the old stream ends
	if got := <-answer; ci.KindOf(got.err) != ci.Unavailable {
		t.Errorf("agent went away: %v", got.err)
	}
}

// An agent's refusal is in the state once its heartbeat is acknowledged, and is written only when it changes.
func TestHeartbeatTellsRefusal(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a := b.registered("n1")
	for _, why := range []string{"", "disk full", "disk full", ""} {
		if _, err := a.client.Heartbeat(t.Context(), &pb.HeartbeatRequest{Incarnation: a.incarnation, Refuses: why}); err != nil {
			t.Fatal(err)
		}
		if got := b.store.View().Agent("n1").Refuses; got != why {
			t.Errorf("refuses %q, want %q", got, why)
		}
	}
	if n := b.log.Count("agent.refuses"); n != 2 {
		t.Errorf("%d entries, want 2", n)
	}
}

// A drain cancels running attempts only after its deadline, and never if it has none.
func TestDrainDeadline(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.registered("n1")
	run, id := b.run()
	b.assign(run, id, "n1")
	at := b.attempt(run, id)
	b.do(&state.AcceptAttempt{Run: run, Step: "build", Attempt: id, Fence: at.Fence, Agent: "n1", Incarnation: 1})
	now := ci.ClusterTime(0)
	b.service.cfg.Now = func() ci.ClusterTime { return now }
	overdue := func() []state.Op { return b.service.drainDeadlineOps(b.store.View().Agent("n1")) }
	if ops := overdue(); len(ops) != 0 {
		t.Errorf("not drained: %v", ops)
	}
	b.do(&state.DrainAgent{ID: "n1", Deadline: time.Hour})
	if ops := overdue(); len(ops) != 0 {
		t.Errorf("before the deadline: %v", ops)
	}
	now = b.store.View().Agent("n1").Drain.Deadline
	ops := overdue()
	if len(ops) != 1 {
		t.Fatalf("at the deadline: %v", ops)
	}
	b.do(ops[0])
	if at := b.attempt(run, id); at.Want != ci.WantCancel || at.WantReason != ci.ReasonAgentShutdown {
		t.Errorf("wants %s because of %s", at.Want, at.WantReason)
	}
	if ops := overdue(); len(ops) != 0 {
		t.Errorf("twice: %v", ops)
	}
	// A user's cancellation takes precedence, so the step is not retried.
	b.do(&state.CancelStep{Run: run, Step: "build"})
	if at := b.attempt(run, id); at.WantReason != ci.ReasonCanceledUser {
		t.Errorf("wants %s because of %s", at.Want, at.WantReason)
	}
}
