package supervisor

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

func TestWords(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"short": "short", "\xff\xfe!": "?!", "twelvebytes": "twelveb...", "éééééé": "ééé...", "": "",
	} {
		if got := truncateText(in, 10); got != want {
			t.Errorf("%q becomes %q, want %q", in, got, want)
		}
	}
}

// Oversized messages from a step do not block its progress, its outcome or its log.
func TestStepWithTooManyWords(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("\\u0001", logpath.MaxReport/6-20)
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			p.print("hello")
			p.report("report.json", `{"state":"running","message":"`+long+`"}`)
			p.sleep(time.Second)
			w := p.rt.w
			w.mu.Lock()
			sup := w.sup
			w.mu.Unlock()
			if got := sup.Progress(); len(got) != 1 || got[0].Note == "" || len(got[0].Note) > maxNote {
				t.Errorf("heartbeats say %+v", got)
			}
			p.report("report.json", `{"state":"failed","message":"`+long+`"}`)
			p.end(runtime.Exit{Code: 1})
		})
		w.set = []wire.Assignment{assignment()}
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptFailed || len(r.Message) > maxMessage || !utf8.ValidString(r.Message) {
			t.Errorf("%v with %d bytes of message", r.Outcome, len(r.Message))
		}
		if log := w.log(t); !strings.Contains(log, "hello") || w.status(t).Log.Truncated {
			t.Errorf("the log is cut: %.200q", log)
		}
	})
}

// The size limit applies to the outputs of the file and the report combined.
func TestTooManyOutputs(t *testing.T) {
	t.Parallel()
	half := strings.Repeat("x", logpath.MaxReport/2)
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			p.report("report.json", `{"state":"succeeded","outputs":{"a":"`+half+`"}}`)
			p.report("outputs", "b="+half+half+half)
			p.end(runtime.Exit{})
		})
		w.set = []wire.Assignment{assignment()}
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptFailed || len(r.Outputs) != 0 || !strings.Contains(r.Message, "limit is 130048") {
			t.Errorf("%v, %d outputs, %q", r.Outcome, len(r.Outputs), r.Message)
		}
	})
}

// An attempt whose report is refused as invalid finishes as lost.
func TestReportThatIsNotTaken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		w.invalid = ci.AttemptSucceeded
		w.set = []wire.Assignment{assignment()}
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptLost || r.Reason != ci.ReasonInfra || r.Fence != 7 {
			t.Errorf("%+v", r)
		}
	})
}
