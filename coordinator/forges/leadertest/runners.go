package leadertest

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/actions/forgerunners"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/runs/engine"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	runnerAgent = "agent"
	agentTick   = 250 * time.Millisecond
)

// RunnerProgram plays a forge's runner program. It is called at each tick of a running runner, and reports whether the program has exited.
type RunnerProgram func(credential string) (exited bool)

// RunnerFleet serves a leader's labels with one simulated agent. It needs the clock of testing/synctest.
type RunnerFleet struct {
	leader  *Leader
	forges  forgerunners.Forges
	program RunnerProgram
	// Killed is told the credential of each runner that ends before its program has exited. Optional.
	Killed func(credential string)

	mu      sync.Mutex
	service *forgerunners.Service
	term    *lifecycle.Tasks
}

// AddLabel stores a served label.
func (l *Leader) AddLabel(label ci.ServedLabel) {
	l.t.Helper()
	l.must(&state.ServeLabel{Label: label})
}

// ServeRunners runs a RunnerFleet with so many slots until the test ends.
func (l *Leader) ServeRunners(forges forgerunners.Forges, slots int, program RunnerProgram) *RunnerFleet {
	f := &RunnerFleet{leader: l, forges: forges, program: program, Killed: func(string) {}}
	l.must(&state.RegisterAgent{Agent: ci.Agent{ID: runnerAgent, Name: runnerAgent, Slots: slots}})
	f.ChangeLeader()
	agent := lifecycle.NewTasks(context.Background())
	agent.Go("agent", func(ctx context.Context) {
		for {
			select {
			case <-time.After(agentTick):
				f.tick(ctx)
			case <-ctx.Done():
				return
			}
		}
	})
	l.t.Cleanup(func() {
		f.stop(agent)
		f.stop(f.term)
	})
	return f
}

func (f *RunnerFleet) stop(tasks *lifecycle.Tasks) {
	if err := tasks.Stop(); err != nil {
		f.leader.t.Error(err)
	}
}

// Service returns the service of the current leader.
func (f *RunnerFleet) Service() *forgerunners.Service {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.service
}

// ChangeLeader replaces the service with a service that knows only the replicated state.
func (f *RunnerFleet) ChangeLeader() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != nil {
		f.stop(f.term)
	}
	l := f.leader
	f.service = forgerunners.New(forgerunners.Config{
		Store: l.Store, Proposer: l, Forges: f.forges, Vault: plainVault{}, Submit: submit.New(submit.Config{Store: l.Store, Proposer: l}).Submit,
		Why: func(ci.RunID, string) (ci.WaitReason, bool) {
			return ci.WaitReason{Message: "all slots are busy"}, true
		},
		Now: f.now, Log: slog.New(slog.DiscardHandler),
	})
	f.term = lifecycle.NewTasks(context.Background())
	for _, loop := range []func(context.Context, *reconcile.Monitor) error{f.service.Run, f.service.RunRegistrar} {
		f.term.Go("leader", func(ctx context.Context) {
			if err := loop(ctx, reconciletest.Monitor()); err != nil {
				l.t.Error(err)
			}
		})
	}
}

func (f *RunnerFleet) now() ci.ClusterTime { return f.leader.Store.View().Stamp().Cluster }

// LoseHost ends all runners that have been placed.
func (f *RunnerFleet) LoseHost() {
	f.mu.Lock()
	defer f.mu.Unlock()
	v := f.leader.Store.View()
	for _, r := range state.ForgeRunners(v) {
		step := v.Run(r.Run).Steps[0]
		if a := step.Last(); a != nil && a.State >= ci.AttemptAssigned && a.Live() {
			f.kill(r)
			f.leader.must(&state.LoseAttempt{Run: r.Run, Step: step.ID, Attempt: a.ID, Fence: a.Fence, Reason: ci.ReasonAgentLost})
		}
	}
}

func (f *RunnerFleet) kill(r *state.ForgeRunner) {
	if r.Credential != nil {
		f.Killed(string(r.Credential.Data))
	}
}

// tick does the work of the engine, the scheduler and the agent. An op that is refused is decided again at the next tick.
func (f *RunnerFleet) tick(ctx context.Context) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range state.ForgeRunners(f.leader.Store.View()) {
		run := f.leader.Store.View().Run(r.Run)
		ops, _ := engine.Advance(run, f.now(), func() ci.AttemptID { return ci.AttemptID(id.New()) }, nil)
		if len(ops) == 0 {
			ops = f.advanceAttempt(r, run)
		}
		for _, op := range ops {
			_, _ = f.leader.Propose(ctx, state.Command{Actor: ci.System, Op: op})
		}
	}
}

func (f *RunnerFleet) advanceAttempt(r *state.ForgeRunner, run *ci.Run) []state.Op {
	step, incarnation := run.Steps[0], f.leader.Store.View().Agent(runnerAgent).Incarnation
	a := step.Last()
	if a == nil || !a.Live() {
		return nil
	}
	report := &state.ReportAttempt{
		Run: r.Run, Step: step.ID, Attempt: a.ID, Fence: a.Fence, Agent: runnerAgent, Incarnation: incarnation,
		Phase: state.PhaseFinal, Outcome: ci.AttemptSucceeded, Exited: true,
	}
	switch {
	case a.State == ci.AttemptQueued:
		return []state.Op{&state.AssignAttempt{Run: r.Run, Step: step.ID, Attempt: a.ID, Agent: runnerAgent}}
	case a.State == ci.AttemptAssigned:
		return []state.Op{&state.AcceptAttempt{Run: r.Run, Step: step.ID, Attempt: a.ID, Fence: a.Fence, Agent: runnerAgent, Incarnation: incarnation}}
	case run.Cancel != nil:
		f.kill(r)
		report.Outcome, report.Reason = ci.AttemptCanceled, run.Cancel.Reason
		return []state.Op{report}
	case r.Credential == nil:
	case a.State < ci.AttemptRunning:
		return []state.Op{&state.Progress{Items: []state.ProgressItem{{
			Run: r.Run, Step: step.ID, Attempt: a.ID, Fence: a.Fence, Agent: runnerAgent, Incarnation: incarnation, State: ci.AttemptRunning,
		}}}}
	case f.program(string(r.Credential.Data)):
		return []state.Op{report}
	}
	return nil
}
