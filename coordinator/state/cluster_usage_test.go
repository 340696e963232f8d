package state

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// An attempt's usage never decreases, even with late or repeated reports.
func TestUsageOnlyGrows(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("r1", def("s"))
	w.drive("r1", "s", ci.AttemptRunning)
	tell := func(u ci.Usage) {
		t.Helper()
		p := w.progress("r1", "s", ci.AttemptRunning)
		p.Items[0].Usage = u
		w.must(p)
	}
	tell(ci.Usage{CPU: time.Second, MaxMemory: 100, ReadBytes: 1})
	tell(ci.Usage{CPU: 3 * time.Second, MaxMemory: 50, ReadBytes: 2, WriteBytes: 4})
	tell(ci.Usage{CPU: 2 * time.Second})
	want := ci.Usage{CPU: 3 * time.Second, MaxMemory: 100, ReadBytes: 2, WriteBytes: 4}
	if got := w.last("r1", "s").Usage; got != want {
		t.Errorf("after progress: %+v, want %+v", got, want)
	}
	for _, phase := range []string{PhaseExited, PhaseFinal} {
		o := w.report("r1", "s", phase, ci.AttemptSucceeded)
		o.Usage = ci.Usage{CPU: 5 * time.Second, MaxMemory: 60}
		w.must(o)
	}
	want.CPU = 5 * time.Second
	if got := w.last("r1", "s").Usage; got != want {
		t.Errorf("after the reports: %+v, want %+v", got, want)
	}
}
