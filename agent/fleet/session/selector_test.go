package session

import (
	"context"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestRoute(t *testing.T) {
	t.Parallel()
	now := time.Now()
	var r selector
	if _, ok := r.pick(nil, now); ok {
		t.Error("one of none")
	}
	all := []Coordinator{{Addr: "list", Distance: Listed}, {Addr: "far", Distance: OtherZone}, {Addr: "near", Distance: SameZone}}
	want := func(why, addr string) {
		t.Helper()
		if got, ok := r.pick(all, now); !ok || got.Addr != addr {
			t.Errorf("%s: %s instead of %s", why, got.Addr, addr)
		}
	}
	want("at first", "near")
	r.recordFailure("near", 0, now)
	want("after a failure", "far")
	r.recordFailure("far", 0, now.Add(time.Second))
	want("after two", "list")
	r.recordFailure("list", 0, now.Add(2*time.Second))
	want("all have failed", "near")
	now = now.Add(initialCooldown + 3*time.Second)
	want("all have rested", "near")
	// Each failure lengthens the cooldown, up to a limit. A stable connection resets it.
	for range 20 {
		r.recordFailure("near", 0, now)
	}
	if f := r.failed["near"]; !f.inCooldown(now.Add(maxCooldown-time.Second)) || f.inCooldown(now.Add(maxCooldown)) {
		t.Errorf("rest of %+v", f)
	}
	r.recordFailure("near", stableAfter, now)
	if f := r.failed["near"]; f.inCooldown(now.Add(initialCooldown)) {
		t.Errorf("rest of %+v", f)
	}
	now = now.Add(initialCooldown)
	if c, ok := r.nearer(all, "far", now); !ok || c.Addr != "near" {
		t.Errorf("nearer than far: %v", c)
	}
	if c, ok := r.nearer(all, "near", now); ok {
		t.Errorf("nearer than near: %v", c)
	}
}

// When a coordinator in its own zone appears, the agent moves to it with the same session once no step is
// running.
func TestGoesHome(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.failback = failbackTiming{poll: 5 * time.Millisecond, idle: 20 * time.Millisecond, busy: time.Hour}
	near, far := b.coordinator(), b.coordinator()
	far.distance = OtherZone
	w := &work{}
	w.setProgress(wire.Progress{Attempt: "a1", Fence: 7, State: ci.AttemptRunning})
	b.session(w, far)
	<-far.opens
	near.set(func() { near.incarnation = 1 })
	b.setCoordinators(far, near)
	select {
	case <-near.opens:
		t.Fatal("it moves while a step runs")
	case <-time.After(200 * time.Millisecond):
	}
	w.setProgress()
	if open := <-near.opens; open.GetIncarnation() != 1 {
		t.Errorf("it moves with session %d", open.GetIncarnation())
	}
	if len(near.registers) != 0 {
		t.Error("it registers again for nothing")
	}
	select {
	case <-far.opens:
		t.Error("it goes back and forth")
	case <-time.After(200 * time.Millisecond):
	}
}

func TestFailbackWaitsForAnOrder(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.failback = failbackTiming{poll: 5 * time.Millisecond, idle: 10 * time.Millisecond, busy: 10 * time.Millisecond}
	started, finish := make(chan struct{}), make(chan struct{})
	b.orders = orders.Handlers{orders.Renew.Handle(func(ctx context.Context, none orders.None) (orders.None, error) {
		close(started)
		select {
		case <-finish:
		case <-ctx.Done():
		}
		return none, nil
	})}
	near, far := b.coordinator(), b.coordinator()
	far.distance = OtherZone
	b.session(&work{}, far)
	far.send <- &pb.AssignmentsResponse{Orders: []*pb.AgentOrder{{Id: "o1", Kind: orders.Renew.Name()}}}
	<-started
	near.set(func() { near.incarnation = 1 })
	b.setCoordinators(far, near)
	select {
	case <-near.opens:
		t.Fatal("the agent has moved during an order")
	case <-time.After(200 * time.Millisecond):
	}
	close(finish)
	<-near.opens
}

// An announced but unreachable coordinator does not interrupt the current connection.
func TestStaysWhenHomeIsNotReached(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.failback = failbackTiming{poll: 5 * time.Millisecond, idle: 10 * time.Millisecond, busy: 10 * time.Millisecond}
	near, far := b.coordinator(), b.coordinator()
	far.distance = OtherZone
	near.stop()
	b.session(&work{}, far)
	<-far.opens
	b.setCoordinators(far, near)
	select {
	case <-far.opens:
		t.Error("it gave up a line for one that there is not")
	case <-time.After(300 * time.Millisecond):
	}
}

// The fence counts from the last heartbeat that any coordinator acknowledged.
func TestAcksGoOnAcrossCoordinators(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	first, second := b.coordinator(), b.coordinator()
	second.incarnation, second.distance = 1, Listed
	w := &work{}
	s := b.session(w, first, second)
	b.eventually("the first acknowledges", func() bool { return w.acks.Load() > 1 })
	before := s.LastAck()
	first.stop()
	<-second.opens
	n := w.acks.Load()
	b.eventually("the second acknowledges", func() bool { return w.acks.Load() > n+1 })
	if after := s.LastAck(); after <= before {
		t.Errorf("the last acknowledged heartbeat was sent at %s, then at %s", before, after)
	}
	if len(first.registers) != 1 || len(second.registers) != 0 {
		t.Errorf("registered %d and %d times", len(first.registers), len(second.registers))
	}
}

func TestEveryOtherTryGoesToTheBalancer(t *testing.T) {
	t.Parallel()
	balancer := Coordinator{Addr: "balancer", Distance: Listed, Balancer: true}
	all := []Coordinator{{Addr: "a", Distance: SameZone}, {Addr: "b", Distance: Listed}, {Addr: "c", Distance: Listed}, balancer}
	var r selector
	now := time.Now()
	r.recordLoss(balancer, time.Hour, now)
	for try := range 10 {
		to, _ := r.next(all, now)
		if to.Balancer != (try%2 == 0) {
			t.Fatalf("try %d goes to %s", try, to.Addr)
		}
		now = now.Add(dialTimeout)
		r.recordLoss(to, dialTimeout, now)
	}
}
