package supervisor

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Usage appears in heartbeats while the step runs. Its peak appears in the reports, in status.json and as a
// warning in the log.
func TestUsageTravels(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			p.use(ci.Usage{CPU: time.Second, MaxMemory: 95 << 20, ReadBytes: 5})
			p.sleep(9 * time.Second)
			p.use(ci.Usage{CPU: 3 * time.Second, MaxMemory: 10 << 20, ReadBytes: 7, WriteBytes: 9})
			p.sleep(9 * time.Second)
			p.end(runtime.Exit{Usage: ci.Usage{CPU: 4 * time.Second}})
		})
		w.set = []wire.Assignment{assignment(func(a *wire.Assignment) { a.Step.Resources.Memory = 100 << 20 })}
		var live []wire.Progress
		w.programs.Go("watch", func(contextT) {
			time.Sleep(8 * time.Second)
			w.mu.Lock()
			sup := w.sup
			w.mu.Unlock()
			live = sup.Progress()
		})
		w.runAgent()
		w.checkClean()
		if len(live) != 1 || live[0].Usage != (ci.Usage{CPU: time.Second, MaxMemory: 95 << 20, ReadBytes: 5}) {
			t.Errorf("while it runs heartbeats say %+v", live)
		}
		want := ci.Usage{CPU: 4 * time.Second, MaxMemory: 95 << 20, ReadBytes: 7, WriteBytes: 9}
		for _, phase := range []string{wire.PhaseExited, wire.PhaseFinal} {
			if got := w.final(phase).Usage; got != want {
				t.Errorf("the report %s says %+v, want %+v", phase, got, want)
			}
		}
		if got := w.status(t).Usage.Usage(); got != want {
			t.Errorf("status.json says %+v, want %+v", got, want)
		}
		if log := w.log(t); !strings.Contains(log, "memory peaked at 95.0 MiB of 100 MiB") {
			t.Errorf("no warning in the log:\n%s", log)
		}
	})
}

// The message of an out-of-memory failure includes the limit.
func TestOOMTellsTheLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			p.use(ci.Usage{MaxMemory: 60 << 20})
			p.sleep(time.Second)
			p.end(runtime.Exit{Code: 137, Reason: ci.ReasonOOM, Message: "the step used more memory than its limit"})
		})
		w.set = []wire.Assignment{assignment(func(a *wire.Assignment) { a.Step.Resources.Memory = 64 << 20 })}
		w.runAgent()
		w.checkClean()
		want := "the step used more memory than its limit of 64.0 MiB (60.0 MiB were seen in use)"
		if r := w.final(wire.PhaseFinal); r.Reason != ci.ReasonOOM || r.Message != want {
			t.Errorf("got %s: %q, want %q", r.Reason, r.Message, want)
		}
		if log := w.log(t); !strings.Contains(log, want) {
			t.Errorf("the log does not say so:\n%s", log)
		}
	})
}
