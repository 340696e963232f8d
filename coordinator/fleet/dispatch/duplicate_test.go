package dispatch

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// process registers as a new process of the agent.
func (a *agent) process(t *testing.T, instance string) error {
	t.Helper()
	req := a.registerRequest()
	req.Instance, req.Started = instance, true
	res, err := a.client.Register(t.Context(), req)
	a.incarnation = res.GetIncarnation()
	return err
}

// conflicts returns the messages of the recorded identity conflicts.
func (b *fixture) conflicts() (texts []string) {
	b.store.View().AuditDesc(state.AuditKey{}, func(_ state.AuditKey, e *ci.AuditEntry) bool {
		if e.Action == "agent.clash" {
			texts = append(texts, e.Reason)
		}
		return true
	})
	return texts
}

// answerProbes responds to the probes on the stream until the test ends.
func (a *agent) answerProbes(t *testing.T, l *agentStream) {
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("answers", func(ctx context.Context) {
		for {
			select {
			case m := <-l.got:
				for _, o := range m.GetOrders() {
					_, _ = a.client.Answer(ctx, &pb.AnswerRequest{Id: o.GetId()})
				}
			case <-ctx.Done():
				return
			}
		}
	})
	t.Cleanup(func() { _ = tasks.Stop() })
}

// A second process with a live agent's identity is refused every time. The conflict is recorded once a
// minute.
func TestSecondHolderIsRefused(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	first, second := b.agent("n1"), b.agent("n1")
	if err := first.process(t, "i1"); err != nil {
		t.Fatal(err)
	}
	l := first.listen(nil)
	l.next(t)
	first.answerProbes(t, l)
	for range 3 {
		err := second.process(t, "i2")
		if kindAndField(err) != "conflict identity" || !strings.Contains(err.Error(), "boot b1") || !strings.Contains(err.Error(), "slipway agent join") {
			t.Fatalf("second holder: %v", err)
		}
	}
	if _, err := first.client.Accept(t.Context(), &pb.AcceptRequest{Incarnation: first.incarnation, Attempt: "x"}); err != nil {
		t.Errorf("the first is disturbed: %v", err)
	}
	if got := b.conflicts(); len(got) != 1 || !strings.Contains(got[0], "copy of its identity") {
		t.Errorf("recorded %q", got)
	}
	// A process that repeats its registration after a lost response keeps its session.
	was := first.incarnation
	if err := first.process(t, "i1"); err != nil || first.incarnation != was {
		t.Errorf("once more: session %d after %d, %v", first.incarnation, was, err)
	}
}

// An unresponsive holder loses its session, and is refused when it reconnects.
func TestMuteHolderIsReplaced(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	first, second := b.agent("n1"), b.agent("n1")
	if err := first.process(t, "i1"); err != nil {
		t.Fatal(err)
	}
	l := first.listen(nil)
	l.next(t)
	began := time.Now()
	if err := second.process(t, "i2"); err != nil || second.incarnation != first.incarnation+1 {
		t.Fatalf("session %d, %v", second.incarnation, err)
	}
	t.Logf("a mute holder was replaced after %s", time.Since(began).Round(time.Millisecond))
	if err := l.ended(t); kindAndField(err) != "conflict incarnation" || !strings.Contains(err.Error(), "on host") {
		t.Errorf("stream: %v", err)
	}
	again := first.listen(nil)
	if err := again.ended(t); kindAndField(err) != "conflict incarnation" {
		t.Errorf("stream once more: %v", err)
	}
	if got := b.conflicts(); len(got) != 1 || !strings.Contains(got[0], "two processes") {
		t.Errorf("recorded %q", got)
	}
}

// A name belongs to one agent that is alive.
func TestNameClash(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	first, second := b.agent("n1"), b.agent("n2")
	if err := first.process(t, "i1"); err != nil {
		t.Fatal(err)
	}
	req := second.registerRequest()
	req.Name, req.Instance, req.Started = "host-n1", "i2", true
	_, err := second.client.Register(t.Context(), req)
	if kindAndField(err) != "conflict name" || !strings.Contains(err.Error(), "agent n1 on host") {
		t.Fatalf("same name: %v", err)
	}
	if got := b.conflicts(); len(got) != 1 || !strings.Contains(got[0], "agent n2 as \"host-n1\"") {
		t.Errorf("recorded %q", got)
	}
	b.do(&state.AgentSilent{ID: "n1"})
	if _, err := second.client.Register(t.Context(), req); err != nil {
		t.Errorf("the name of a silent agent: %v", err)
	}
	if err := first.process(t, "i3"); kindAndField(err) != "conflict name" {
		t.Errorf("the silent one comes back: %v", err)
	}
}

// lagging is the store of a member that has applied only part of the log.
type lagging struct {
	*state.Store
	mu   sync.Mutex
	view *state.View // nil once it has caught up
}

func (l *lagging) View() *state.View {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.view != nil {
		return l.view
	}
	return l.Store.View()
}

func (l *lagging) catchUp(context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.view = nil
	return nil
}

// An agent that moves to a member which lags keeps its session, and is sent nothing
// older than what it has seen.
func TestMemberThatLags(t *testing.T) {
	t.Parallel()
	for name, sessions := range map[string]int{"of an older session": 1, "of no session": 0} {
		b := newFixture(t)
		for range sessions {
			b.registered("n1")
		}
		behind := &lagging{Store: b.store, view: b.store.View()}
		a := b.registered("n1")
		run, attempt := b.run()
		b.assign(run, attempt, "n1")
		first := a.listen(nil)
		seen := first.next(t)

		cfg := b.service.cfg
		cfg.Store, cfg.Log = behind, slog.New(slog.DiscardHandler)
		cfg.Verify = func(context.Context) error { return ci.Errorf(ci.Unavailable, "no leader") }
		other := New(cfg)
		moved := b.through(t, other, a)
		if _, err := moved.client.Heartbeat(t.Context(), &pb.HeartbeatRequest{Incarnation: a.incarnation}); kindAndField(err) != "unavailable " {
			t.Errorf("%s, no leader: %v", name, err)
		}
		other.cfg.Verify = behind.catchUp
		second := moved.listen(seen.GetIndex())
		m := second.next(t)
		if len(m.GetAssignments()) != 1 || m.GetIndex().GetApplied() < seen.GetIndex().GetApplied() {
			t.Errorf("%s: got %d assignments at %v after %v", name, len(m.GetAssignments()), m.GetIndex(), seen.GetIndex())
		}
		if got := b.store.View().Agent("n1").Incarnation; got != a.incarnation {
			t.Errorf("%s: session %d became %d", name, a.incarnation, got)
		}
	}
}

// through returns the agent as a caller of another member.
func (b *fixture) through(t *testing.T, s *Service, a *agent) *agent {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle(s.Handler())
	server := httptest.NewUnstartedServer(mux)
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(func() {
		s.hub.stop()
		server.Client().CloseIdleConnections()
		server.Close()
	})
	moved := (&fixture{t: t, server: server}).agent(a.id)
	moved.incarnation = a.incarnation
	return moved
}
