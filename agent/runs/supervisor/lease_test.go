package supervisor

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// ackHeartbeats acknowledges a heartbeat every three seconds for the given span.
func ackHeartbeats(w *fixture, span time.Duration) {
	supervisor := func() *Supervisor {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.sup
	}
	for supervisor() == nil { // the agent is still starting
		time.Sleep(time.Millisecond)
	}
	for end := time.Now().Add(span); ; time.Sleep(3 * time.Second) {
		if sup := supervisor(); sup != nil {
			sup.Fencing(60*time.Second, 10*time.Second)
			sup.Acked(w.boottime())
		}
		if !time.Now().Before(end) {
			return
		}
	}
}

func stopOnDisconnect(a *wire.Assignment) { a.Step.OnDisconnect = ci.DisconnectStop }

// leased is a program with an init that enforces the lease.
func leased(p *proc) {
	for p.sleep(time.Second) {
		l, ok, err := stepinit.ReadLease(p.spec.Lease)
		if err != nil || !ok {
			p.print("no lease: %v", err)
		}
		if p.rt.w.boottime() >= l.Deadline {
			p.sleep(l.Grace)
			p.end(runtime.Exit{Code: 137, Reason: ci.ReasonSelfFenced, Message: runtime.FencedText})
		}
	}
}

func TestLeases(t *testing.T) {
	t.Parallel()
	fenced := Outcome{State: ci.AttemptLost, Reason: ci.ReasonSelfFenced}
	for _, c := range []scenario{
		{
			name: "cut off, without an init", program: func(p *proc) { p.sleep(1000 * time.Hour) }, step: stopOnDisconnect,
			during: func(w *fixture) { ackHeartbeats(w, time.Minute) },
			want:   Outcome{State: ci.AttemptLost, Reason: ci.ReasonSelfFenced, Exited: true, ExitCode: 137}, within: 131 * time.Second, text: "had not heard a coordinator",
		},
		{
			name: "cut off, with an init", program: leased, step: stopOnDisconnect, setup: func(w *fixture) { w.rt.record = "there" },
			during: func(w *fixture) { ackHeartbeats(w, time.Minute) }, want: fenced, within: 133 * time.Second,
		},
		{
			name: "heard all the time", step: stopOnDisconnect,
			program: func(p *proc) { p.sleep(10 * time.Minute); p.end(runtime.Exit{}) },
			during:  func(w *fixture) { ackHeartbeats(w, 11*time.Minute) },
			want:    Outcome{State: ci.AttemptSucceeded, Exited: true}, within: 11*time.Minute + time.Second,
		},
		{
			name: "never heard", step: stopOnDisconnect, program: exits(0),
			during: func(w *fixture) { time.Sleep(time.Hour); ackHeartbeats(w, time.Minute) },
			want:   Outcome{State: ci.AttemptSucceeded, Exited: true}, within: time.Hour + time.Minute + 5*time.Second,
		},
		{
			name: "keep", program: func(p *proc) { p.sleep(2 * time.Hour); p.end(runtime.Exit{}) },
			during: func(w *fixture) { ackHeartbeats(w, time.Second) },
			want:   Outcome{State: ci.AttemptSucceeded, Exited: true}, within: 2*time.Hour + time.Second,
		},
		{
			name: "canceled with a long grace, then cut off", step: func(a *wire.Assignment) { stopOnDisconnect(a); a.Step.CancelGrace = time.Hour },
			program: leased, setup: func(w *fixture) { w.rt.record = "there" },
			during: func(w *fixture) { ackHeartbeats(w, time.Second); w.setWant(ci.WantCancel, ci.ReasonCanceledUser) },
			want:   Outcome{State: ci.AttemptCanceled, Reason: ci.ReasonCanceledUser, Exited: true, ExitCode: 137}, within: 80 * time.Second,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := c.start(t)
				if w.runAgent() {
					t.Fatal("the agent died")
				}
				if took := time.Since(w.began); took > c.within {
					t.Errorf("took %s of %s", took, c.within)
				}
				c.check(t, w)
			})
		})
	}
}

// A step that exited while the agent was down keeps its result, although its lease has since expired. A step
// that kept running is fenced.
func TestLeaseOverARestart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		program func(p *proc)
		want    Outcome
	}{
		"ended":  {func(p *proc) { p.sleep(20 * time.Second); p.end(runtime.Exit{}) }, Outcome{State: ci.AttemptSucceeded, Exited: true}},
		"ran on": {leased, Outcome{State: ci.AttemptLost, Reason: ci.ReasonSelfFenced}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				p := scenario{program: c.program, step: stopOnDisconnect, setup: func(w *fixture) { w.rt.record = "there" }, want: c.want}
				p.during = func(w *fixture) {
					ackHeartbeats(w, 5*time.Second)
					w.mu.Lock()
					kill := w.kill
					w.mu.Unlock()
					kill()
				}
				w := p.start(t)
				if !w.runAgent() {
					t.Fatal("the agent lives")
				}
				time.Sleep(2 * time.Minute)
				if w.runAgent() {
					t.Fatal("the second agent died")
				}
				p.check(t, w)
				if w.rt.runs != 1 {
					t.Errorf("it ran %d times", w.rt.runs)
				}
			})
		})
	}
}

// A step has no lease during preparation, because an expiry there would close its Docker socket.
func TestLeaseBeginsWithTheStep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := scenario{program: exits(0), step: stopOnDisconnect, want: Outcome{State: ci.AttemptSucceeded, Exited: true}}
		p.setup = func(w *fixture) { w.rt.prepareDelay = 2 * time.Minute }
		p.during = func(w *fixture) {
			ackHeartbeats(w, time.Second)
			time.Sleep(90 * time.Second)
			if l, ok, err := stepinit.ReadLease(filepath.Join(w.dir, "agent", "attempts", "01attempt", "lease")); ok || err != nil {
				t.Errorf("before the start: a lease until %s, %v; it is %s", l.Deadline, err, w.boottime())
			}
			ackHeartbeats(w, time.Minute)
		}
		w := p.start(t)
		if w.runAgent() {
			t.Fatal("the agent died")
		}
		p.check(t, w)
	})
}
