package session

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// end waits for Run to return an End.
func (b *fixture) end() *End {
	b.t.Helper()
	select {
	case err := <-b.ended:
		var end *End
		if !errors.As(err, &end) {
			b.t.Fatalf("ended with %v", err)
		}
		return end
	case <-time.After(testTimeout):
		b.t.Fatal("it goes on")
	}
	return nil
}

// A process that was replaced by another with the same identity exits and does not register again. The
// session error is not treated as an answer about an attempt.
func TestReplacedSessionEnds(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	c := b.coordinator()
	s := b.session(&work{}, c)
	if r := <-c.registers; r.GetInstance() == "" || !r.GetStarted() {
		t.Errorf("registration %v", r)
	}
	<-c.opens
	c.set(func() { c.incarnation = 5 })
	if _, _, err := s.Accept(t.Context(), "a1", 7); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("accept: %v", err)
	}
	end := b.end()
	if !end.Gone || !strings.Contains(end.Error(), "host other (boot b2)") || !strings.Contains(end.Error(), "slipway agent join") {
		t.Errorf("end %+v", end)
	}
	if len(c.registers) != 0 {
		t.Error("it registers again")
	}
}

func TestStepsStayWithASuccessorOfTheSameBoot(t *testing.T) {
	t.Parallel()
	replaced := func(text string) error { return ci.FieldErrorf(ci.Conflict, fieldIncarnation, "%s", text) }
	for name, c := range map[string]struct {
		err  error
		gone bool
	}{
		"same boot":              {&wire.ReplacedError{Err: replaced("replaced"), BootID: "b1"}, false},
		"another boot":           {&wire.ReplacedError{Err: replaced("replaced on host b1-twin"), BootID: "b2"}, true},
		"same boot, by 0.8.0":    {replaced("on host h (boot b1)"), false},
		"another boot, by 0.8.0": {replaced("on host h (boot b2)"), true},
	} {
		received := wire.FromConnect(wire.ToConnect(c.err))
		end := New(Config{Agent: ci.Agent{BootID: "b1"}}).fatalError(received)
		if end == nil || end.Gone != c.gone {
			t.Errorf("%s: got %+v", name, end)
		}
	}
}

// A rejected heartbeat gives no cause, so the agent reconnects to learn it.
func TestHeartbeatFindsTheEnd(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	c := b.coordinator()
	b.session(&work{}, c)
	<-c.opens
	c.set(func() { c.incarnation = 5 })
	if end := b.end(); !end.Gone {
		t.Errorf("end %+v", end)
	}
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	for field, c := range map[string]struct {
		kind ci.Kind
		gone bool
	}{"identity": {ci.Conflict, false}, "name": {ci.Conflict, false}, "removed": {ci.Forbidden, true}} {
		b := newFixture(t)
		co := b.coordinator()
		co.refusal = ci.FieldErrorf(c.kind, field, "no, because of %s", field)
		b.session(&work{}, co)
		end := b.end()
		if end.Gone != c.gone || !strings.Contains(end.Error(), "no, because of "+field) || ci.KindOf(end) != c.kind {
			t.Errorf("%s: %+v", field, end)
		}
		if n := len(co.registers); n != 1 {
			t.Errorf("%s: registered %d times", field, n)
		}
	}
}

// An agent that is removed while connected exits too.
func TestRemovedWhileConnected(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	c := b.coordinator()
	b.session(&work{}, c)
	<-c.opens
	c.set(func() { c.refusal = ci.FieldErrorf(ci.Forbidden, "removed", "agent x was removed by ann") })
	if end := b.end(); !end.Gone || !strings.Contains(end.Error(), "removed by ann") {
		t.Errorf("end %+v", end)
	}
}

// Coordinators restored from an older state do not know the session. The agent registers again as the same
// process.
func TestForgottenSessionIsOpenedAgain(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	c := b.coordinator()
	s := b.session(&work{}, c)
	first := <-c.registers
	<-c.opens
	c.set(func() { c.incarnation = 0 })
	_, _, _ = s.Accept(t.Context(), "a1", 7)
	second := <-c.registers
	if second.GetStarted() || second.GetInstance() != first.GetInstance() {
		t.Errorf("it comes back as %v", second)
	}
	if open := <-c.opens; open.GetIncarnation() != 1 {
		t.Errorf("it comes back with session %d", open.GetIncarnation())
	}
}

// A change of executors keeps the session valid and carries over to the next session.
func TestDescribe(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	c := b.coordinator()
	s := b.session(&work{}, c)
	<-c.registers
	<-c.opens
	if err := s.Describe(t.Context(), func() ci.Agent { return ci.Agent{Executors: []string{"process"}} }); err != nil {
		t.Fatal(err)
	}
	if r := <-c.registers; r.GetStarted() || !slices.Equal(r.GetExecutors(), []string{"process"}) {
		t.Errorf("it says %v", r)
	}
	if run, _, err := s.Accept(t.Context(), "a1", 7); err != nil || !run {
		t.Errorf("the session before does not stand: %v, %v", run, err)
	}
	c.set(func() { c.incarnation = 0 })
	_, _, _ = s.Accept(t.Context(), "a1", 7)
	if r := <-c.registers; !slices.Equal(r.GetExecutors(), []string{"process"}) {
		t.Errorf("it comes back with %v", r.GetExecutors())
	}
}

// An agent whose certificate is rejected gives up, but only after repeated rejections.
func TestShutOut(t *testing.T) {
	t.Parallel()
	refused := errors.New("cannot register with c: remote error: tls: bad certificate")
	now := time.Now()
	var s certRejections
	for i := range 3 * rejectionLimit {
		if end := s.observe(refused, now.Add(time.Duration(i)*time.Second)); end != nil {
			if i < 10 {
				t.Errorf("gave up after %d", i)
			}
			if !end.Gone || ci.KindOf(end) != ci.Forbidden {
				t.Errorf("end %+v", end)
			}
			break
		} else if i == 3*rejectionLimit-1 {
			t.Error("it goes on")
		}
	}
	s = certRejections{}
	cut := errors.New("write: broken pipe")
	for i := range 2 * rejectionLimit {
		if end := s.observe(cut, now.Add(time.Duration(i)*time.Minute)); end != nil {
			t.Errorf("gave up without a word: %v", end)
		}
	}
	// After a rejection, a broken connection counts as another rejection.
	_ = s.observe(refused, now)
	for i := 1; i < rejectionLimit; i++ {
		if end := s.observe(cut, now.Add(time.Duration(i)*time.Minute)); (end != nil) != (i == rejectionLimit-1) {
			t.Errorf("after %d: %v", i, end)
		}
	}
	s = certRejections{}
	for i := range 3 * rejectionLimit {
		if i%5 == 0 {
			_ = s.observe(errors.New("connection refused"), now)
		}
		if end := s.observe(refused, now.Add(time.Duration(i)*time.Minute)); end != nil {
			t.Errorf("gave up although others answer: %v", end)
		}
	}
}

func TestRemovedAgentExitsHoweverTheConnectionCloses(t *testing.T) {
	for _, text := range []string{
		"write: broken pipe",
		"read: connection reset by peer",
		"http2: client conn could not be established",
		"http2: client conn is closed",
		"write: use of closed network connection",
	} {
		t.Run(text, func(t *testing.T) {
			var s certRejections
			now := time.Unix(0, 0)
			end := s.observe(errors.New("remote error: tls: bad certificate"), now)
			for range rejectionLimit - 1 {
				now = now.Add(rejectionPeriod)
				end = s.observe(errors.New(text), now)
			}
			if end == nil {
				t.Error("the agent keeps reconnecting")
			}
		})
	}
}
