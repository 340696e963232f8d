package supervisor

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/wire"
)

// The complete log is kept even if reading it takes much longer than the step ran.
func TestLogIsReadOnWhileItGrows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			for i := range 20 {
				p.print("line %d", i)
			}
			p.end(runtime.Exit{})
		})
		w.rt.logDelay = 50 * time.Second // less than logStallTimeout
		w.set = []wire.Assignment{assignment()}
		w.runAgent()
		w.checkClean()
		log := w.log(t)
		for i := range 20 {
			if !strings.Contains(log, fmt.Sprintf("line %d\n", i)) {
				t.Fatalf("line %d is missing:\n%s", i, log)
			}
		}
		if m := w.final(wire.PhaseFinal).Log; m.Truncated {
			t.Errorf("the manifest is %+v", m)
		}
	})
}

// A stalled log is abandoned, and marked as truncated in both its text and its manifest.
func TestLogThatIsGivenUpIsMarked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			p.print("never seen")
			p.end(runtime.Exit{})
		})
		w.rt.logDelay = time.Hour
		w.set = []wire.Assignment{assignment()}
		w.runAgent()
		w.checkClean()
		if log := w.log(t); !strings.Contains(log, "the end of the log could not be read") {
			t.Errorf("the log does not say so:\n%s", log)
		}
		for _, phase := range []string{wire.PhaseExited, wire.PhaseFinal} {
			if m := w.final(phase).Log; !m.Truncated {
				t.Errorf("the report %s says %+v", phase, m)
			}
		}
	})
}
