package childrun

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// lead runs the loop for a minute over one open trigger step. The first three starts call fail.
// It returns the step, the time of each start and the log.
func lead(t *testing.T, fail func() error) (step *ci.StepRun, starts []time.Time, log string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := &statetest.Proposer{Store: state.New()}
		call := ci.Step{ID: "call", Trigger: &ci.ChildRun{Workflow: "e2e"}}
		hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "w", Steps: []ci.Step{call}})
		if err != nil {
			t.Fatal(err)
		}
		for _, op := range []state.Op{
			&state.InitCluster{ID: "c"}, &state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}}, &parts[0],
			&state.CreateRun{Run: ci.Run{ID: "parent", Tenant: "shop", WorkflowHash: hash}},
			&state.OpenStep{Run: "parent", Step: "call", Generation: 1},
		} {
			if _, err := p.Propose(t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
				t.Fatalf("%s: %v", op.Name(), err)
			}
		}
		var logged bytes.Buffer
		l := &Loop{Store: p.Store, Proposer: p, Log: slog.New(slog.NewTextHandler(&logged, nil))}
		l.Start = func(context.Context, *ci.Run, string, ci.ChildRun, string) (ci.RunID, error) {
			if starts = append(starts, time.Now()); len(starts) <= 3 {
				return "", fail()
			}
			return "child", nil
		}
		term, end := context.WithTimeout(t.Context(), time.Minute)
		defer end()
		if err := l.Run(term, reconciletest.Monitor()); err != nil {
			t.Error(err)
		}
		step, log = p.Store.View().Run("parent").Step("call"), logged.String()
	})
	return step, starts, log
}

func TestStartIsRetriedWithAPause(t *testing.T) {
	t.Parallel()
	for logged, fail := range map[string]func() error{
		`panic="a bug"`:   func() error { panic("a bug") },
		"forge is down":   func() error { return ci.Errorf(ci.Unavailable, "the forge is down") },
		"try again later": func() error { return ci.BackPressuref("the tenant's queue is full;") },
	} {
		step, starts, log := lead(t, fail)
		if step.State != ci.StepPassed || step.Child != "child" || len(starts) != 4 || !strings.Contains(log, logged) {
			t.Errorf("%s: the step is %s after %d starts; the log is %q", logged, step.State, len(starts), log)
		}
		for i := 1; i < len(starts); i++ {
			if pause := starts[i].Sub(starts[i-1]); pause < 500*time.Millisecond {
				t.Errorf("%s: start %d came after only %s", logged, i+1, pause)
			}
		}
	}
}

func TestQuotaFailsTheStep(t *testing.T) {
	t.Parallel()
	step, starts, _ := lead(t, func() error { return ci.Errorf(ci.Exhausted, "the limit is 7") })
	if step.State != ci.StepFailed || step.Message != "the limit is 7" || len(starts) != 1 {
		t.Errorf("the step is %s after %d starts: %s", step.State, len(starts), step.Message)
	}
}
