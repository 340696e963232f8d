package supervisor

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestEnginePressureExplainsOutcome(t *testing.T) {
	t.Parallel()
	const memory = "the private Docker engine reached the step's memory limit of 256 MiB, and a process was killed"
	const pids = "the step's containers reached its limit of 50 processes and threads (resources.pids)"
	for name, c := range map[string]struct {
		pressure      EnginePressure
		before, after ci.Reason
		message, note string
	}{
		"nothing":   {EnginePressure{}, ci.ReasonExitCode, ci.ReasonExitCode, "cause", ""},
		"container": {EnginePressure{Memory: true}, ci.ReasonExitCode, ci.ReasonOOM, memory + "; cause", ""},
		"build":     {EnginePressure{Memory: true}, ci.ReasonReportedFailure, ci.ReasonOOM, memory + "; cause", ""},
		"processes": {EnginePressure{Pids: true}, ci.ReasonExitCode, ci.ReasonExitCode, pids + "; cause", ""},
		"own event": {EnginePressure{Memory: true}, ci.ReasonOOM, ci.ReasonOOM, memory + "; exit code 137", ""},
		"passed":    {EnginePressure{Memory: true}, ci.ReasonNone, ci.ReasonNone, "cause", memory},
		"full disk": {EnginePressure{Memory: true}, ci.ReasonDiskFull, ci.ReasonDiskFull, "cause", memory},
	} {
		o := Outcome{State: ci.AttemptFailed, Reason: c.before, Message: "cause", ExitCode: 137}
		if c.before == ci.ReasonNone {
			o.State = ci.AttemptSucceeded
		}
		note := c.pressure.explain(&o, ci.Resources{Memory: 256 << 20, Pids: 50})
		if o.Reason != c.after || o.Message != c.message || note != c.note {
			t.Errorf("%s: got %+v and the note %q", name, o, note)
		}
	}
}
