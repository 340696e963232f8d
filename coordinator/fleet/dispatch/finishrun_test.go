package dispatch

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// The report that passes a run's last step ends the step and the run, but only if it is accepted. Any other
// follow-up is left to the engine.
func TestLastReportEndsTheRun(t *testing.T) {
	t.Parallel()
	build := ci.Step{ID: "build", Executor: ci.ExecutorProcess, Run: "make"}
	other := ci.Step{ID: "other", Executor: ci.ExecutorProcess, Run: "make"}
	queue := &state.QueueAttempt{Step: "build", Attempt: "a9"}
	for _, c := range []struct {
		name    string
		steps   []ci.Step
		outcome ci.AttemptState
		fence   uint64
		more    []state.Op // follow-up ops besides those that end the step and the run
		asked   bool
		want    ci.RunState
	}{
		{"passes", []ci.Step{build}, ci.AttemptSucceeded, 1, nil, true, ci.RunPassed},
		{"fails", []ci.Step{build}, ci.AttemptFailed, 1, nil, false, ci.RunRunning},
		{"is refused", []ci.Step{build}, ci.AttemptSucceeded, 7, nil, true, ci.RunRunning},
		{"is not the last", []ci.Step{build, other}, ci.AttemptSucceeded, 1, nil, false, ci.RunRunning},
		{"has more behind it", []ci.Step{build}, ci.AttemptSucceeded, 1, []state.Op{queue}, true, ci.RunRunning},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			a := b.registered("n1")
			run, id := b.run(c.steps...)
			b.assign(run, id, "n1")
			if _, err := a.client.Accept(t.Context(), &pb.AcceptRequest{Incarnation: a.incarnation, Attempt: string(id), Fence: 1}); err != nil {
				t.Fatal(err)
			}
			asked := false
			b.service.cfg.Next = func(r *ci.Run) []state.Op {
				asked = true
				if got := r.Step("build").Last(); got.Decided() != ci.AttemptSucceeded || b.attempt(run, id).Decided() != 0 {
					t.Errorf("the engine is asked about a run whose attempt is %s, the state has %s", got.State, b.attempt(run, id).State)
				}
				return append(c.more,
					&state.EndStep{Run: run, Step: "build", Generation: 1, State: ci.StepPassed, Result: id},
					&state.SetRun{Run: run, State: ci.RunPassed})
			}
			res, err := a.client.Report(t.Context(), wire.ReportMessage(a.incarnation, &wire.Report{
				Attempt: id, Fence: c.fence, Phase: wire.PhaseFinal, Outcome: c.outcome, Exited: true,
			}))
			if err != nil || res.GetAccepted() != (c.fence == 1) {
				t.Errorf("the report: %v, %v", res, err)
			}
			if got := b.store.View().Run(run).State; asked != c.asked || got != c.want {
				t.Errorf("the engine was asked: %t, the run is %s; want %t, %s", asked, got, c.asked, c.want)
			}
		})
	}
}
