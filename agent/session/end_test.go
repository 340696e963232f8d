package session

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// end waits for the session's own end.
func (b *bed) end() *End {
	b.t.Helper()
	select {
	case err := <-b.ended:
		var end *End
		if !errors.As(err, &end) {
			b.t.Fatalf("ended with %v", err)
		}
		return end
	case <-time.After(patience):
		b.t.Fatal("it goes on")
	}
	return nil
}

// Of two processes with one identity the one that was replaced ends: it does not
// register again. What it was told of an attempt in that session counts for nothing.
func TestReplacedSessionEnds(t *testing.T) {
	t.Parallel()
	b := newBed(t)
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

// A heartbeat that is not known only says that something is wrong.
func TestHeartbeatFindsTheEnd(t *testing.T) {
	t.Parallel()
	b := newBed(t)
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
		b := newBed(t)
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

// One that is removed while it is connected ends too.
func TestRemovedWhileConnected(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	c := b.coordinator()
	b.session(&work{}, c)
	<-c.opens
	c.set(func() { c.refusal = ci.FieldErrorf(ci.Forbidden, "removed", "agent x was removed by ann") })
	if end := b.end(); !end.Gone || !strings.Contains(end.Error(), "removed by ann") {
		t.Errorf("end %+v", end)
	}
}

// Coordinators that were restored from an older state know nothing of the session:
// the agent opens another, and is no new process for that.
func TestForgottenSessionIsOpenedAgain(t *testing.T) {
	t.Parallel()
	b := newBed(t)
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

// What an agent offers changes within its session, and stays so in the next one.
func TestOffer(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	c := b.coordinator()
	s := b.session(&work{}, c)
	<-c.registers
	<-c.opens
	if err := s.Offer(t.Context(), []string{"process"}); err != nil {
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

// An agent that is not let in at all gives up, but not at the first word.
func TestShutOut(t *testing.T) {
	t.Parallel()
	refused := errors.New("cannot register with c: remote error: tls: bad certificate")
	now := time.Now()
	var s shut
	for i := range 3 * shutTimes {
		if end := s.out(refused, now.Add(time.Duration(i)*time.Second)); end != nil {
			if i < 10 {
				t.Errorf("gave up after %d", i)
			}
			if !end.Gone || ci.KindOf(end) != ci.Forbidden {
				t.Errorf("end %+v", end)
			}
			break
		} else if i == 3*shutTimes-1 {
			t.Error("it goes on")
		}
	}
	s = shut{}
	cut := errors.New("write: broken pipe")
	for i := range 2 * shutTimes {
		if end := s.out(cut, now.Add(time.Duration(i)*time.Minute)); end != nil {
			t.Errorf("gave up without a word: %v", end)
		}
	}
	// Behind a refusal a connection that breaks is most likely another.
	_ = s.out(refused, now)
	for i := 1; i < shutTimes; i++ {
		if end := s.out(cut, now.Add(time.Duration(i)*time.Minute)); (end != nil) != (i == shutTimes-1) {
			t.Errorf("after %d: %v", i, end)
		}
	}
	s = shut{}
	for i := range 3 * shutTimes {
		if i%5 == 0 {
			_ = s.out(errors.New("connection refused"), now)
		}
		if end := s.out(refused, now.Add(time.Duration(i)*time.Minute)); end != nil {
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
			var s shut
			now := time.Unix(0, 0)
			end := s.out(errors.New("remote error: tls: bad certificate"), now)
			for range shutTimes - 1 {
				now = now.Add(shutFor)
				end = s.out(errors.New(text), now)
			}
			if end == nil {
				t.Error("the agent keeps reconnecting")
			}
		})
	}
}
