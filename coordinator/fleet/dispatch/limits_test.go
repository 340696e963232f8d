package dispatch

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestSessionsArePaced(t *testing.T) {
	t.Parallel()
	var p sessionLimiter
	now := time.Unix(1000, 0)
	for i := range sessionBurst {
		if !p.allow("a", now) {
			t.Fatalf("session %d of a burst was refused", i+1)
		}
	}
	if p.allow("a", now) || !p.allow("b", now) {
		t.Error("a burst has no end, or is everybody's")
	}
	now = now.Add(sessionInterval)
	if !p.allow("a", now) || p.allow("a", now) {
		t.Error("not one session came back")
	}
}

func TestModestAgents(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", maxMetadata+1)
	for name, c := range map[string]struct {
		agent ci.Agent
		field string
	}{
		"ordinary": {ci.Agent{Name: "build-1", Queues: []string{"default"}, Tags: map[string]string{"os": "linux"}}, ""},
		"a novel":  {ci.Agent{Name: long}, "name"},
		"tags":     {ci.Agent{Name: "n", Tags: map[string]string{"k": long}}, "tags"},
		"queues":   {ci.Agent{Name: "n", Queues: []string{long}}, "tags"},
	} {
		if err := checkRegistrationSize(&c.agent); fieldOf(err) != c.field {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A final report with the maximum artifacts and outputs fits in a log entry. If it were refused, the step
// would never end.
func TestReportsFitTheLog(t *testing.T) {
	t.Parallel()
	outputs := map[string]string{"a": strings.Repeat("x", 64<<10), "b": strings.Repeat("y", 64<<10)}
	exited := &state.ReportAttempt{Phase: state.PhaseExited, Outputs: outputs, Message: strings.Repeat("m", 64<<10)}
	truncateReport(exited, &ci.Attempt{})
	final := &state.ReportAttempt{Phase: state.PhaseFinal, Outputs: outputs, Message: strings.Repeat("m", 64<<10)}
	for range 1000 {
		final.Artifacts = append(final.Artifacts, ci.Artifact{Path: strings.Repeat("p", 64), Size: 1 << 40, SHA256: strings.Repeat("0", 64)})
	}
	truncateReport(final, &ci.Attempt{Outcome: ci.AttemptSucceeded, Outputs: exited.Outputs})
	if exited.Outputs == nil || final.Outputs != nil {
		t.Error("the outputs are not told once")
	}
	for _, o := range []*state.ReportAttempt{exited, final} {
		data, err := statetest.EncodeEntry(state.Entry{Commands: []state.Command{{Op: o}}})
		if err != nil || len(data) > 192<<10 {
			t.Errorf("the %s report has %d bytes: %v", o.Phase, len(data), err)
		}
	}
}
