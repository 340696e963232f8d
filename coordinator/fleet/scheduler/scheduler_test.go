package scheduler

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

// fixture is a state store with a proposer that applies commands immediately.
type fixture struct {
	*statetest.Proposer
	t       *testing.T
	store   *state.Store
	started time.Time
}

func newFixture(t *testing.T) *fixture {
	b := &fixture{t: t, store: state.New(), started: time.Now()}
	b.Proposer = &statetest.Proposer{Store: b.store, Stamp: statetest.Clock(b.now)}
	b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "t"}})
	return b
}

func (b *fixture) now() ci.ClusterTime { return ci.ClusterTime(time.Since(b.started)) }

func (b *fixture) must(op state.Op) {
	b.t.Helper()
	if _, err := b.Propose(b.t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		b.t.Fatalf("%T: %v", op, err)
	}
}

func (b *fixture) agent(id string, slots int) {
	b.must(&state.RegisterAgent{Agent: ci.Agent{
		ID: ci.AgentID(id), Name: id, BootID: "b", Queues: []string{"default"}, Executors: []string{"process"},
		Slots: slots, Capacity: ci.Resources{MilliCPU: 8000, Memory: 8 << 30}, Capabilities: declaring(), State: ci.AgentReady,
	}})
}

// run creates a run of n steps and queues an attempt of each.
func (b *fixture) run(id string, n int, notBefore ci.ClusterTime) {
	w := &ci.Workflow{Version: 1, Name: "w"}
	for i := range n {
		w.Steps = append(w.Steps, ci.Step{ID: fmt.Sprintf("s%d", i), Executor: "process", Queue: "default", Run: "x"})
	}
	hash, parts, err := state.PackWorkflow(w)
	if err != nil {
		b.t.Fatal(err)
	}
	for i := range parts {
		b.must(&parts[i])
	}
	b.must(&state.CreateRun{Run: ci.Run{ID: ci.RunID(id), Tenant: "t", WorkflowHash: hash}})
	for i := range n {
		b.must(&state.QueueAttempt{Run: ci.RunID(id), Step: fmt.Sprintf("s%d", i), Attempt: ci.AttemptID(fmt.Sprintf("%s-%d", id, i)), NotBefore: notBefore})
	}
}

func (b *fixture) assigned(id string) int {
	n := 0
	for _, s := range b.store.View().Run(ci.RunID(id)).Steps {
		if a := s.Last(); a != nil && a.State == ci.AttemptAssigned {
			n++
		}
	}
	return n
}

// schedule runs a scheduler in the bubble and stops it after act.
func (b *fixture) schedule(act func(*Scheduler)) {
	s := New(Deps{Store: b.store, Proposer: b, Now: b.now, Log: slog.New(slog.DiscardHandler)})
	tasks := lifecycle.NewTasks(b.t.Context())
	tasks.Go("scheduler", func(ctx context.Context) {
		if err := s.Run(ctx); err != nil {
			b.t.Errorf("the scheduler ended: %v", err)
		}
	})
	synctest.Wait()
	act(s)
	if err := tasks.Stop(); err != nil {
		b.t.Error(err)
	}
	if _, ok := s.Why("r", "s0"); ok {
		b.t.Error("reasons outlive the term")
	}
}

func TestAssignsAndExplains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.run("r", 3, 0)
		b.schedule(func(s *Scheduler) {
			if why, ok := s.Why("r", "s0"); !ok || why.Code != ci.WaitNoAgent || why.Message == "" {
				t.Errorf("without agents: %+v %v", why, ok)
			}
			b.agent("a", 2) // its registration alone wakes the loop
			synctest.Wait()
			if n := b.assigned("r"); n != 2 {
				t.Errorf("%d of 3 steps assigned to 2 slots", n)
			}
			if why, ok := s.Why("r", "s2"); !ok || why.Code != ci.WaitAgentsFull {
				t.Errorf("the third waits because of %+v %v", why, ok)
			}
			b.agent("b", 2)
			synctest.Wait()
			if n := b.assigned("r"); n != 3 {
				t.Errorf("%d assigned with room for all", n)
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			if n := len(s.planner.byStep) + len(s.planner.lanes); n != 0 {
				t.Errorf("%d steps and lanes are kept although nothing waits", n)
			}
		})
	})
}

// An agent whose engine recovers adds an executor within its session, and the steps that waited for it are
// placed.
func TestAgentOffersMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		offer := func(executors ...string) {
			b.must(&state.RegisterAgent{Agent: ci.Agent{
				ID: "a", Name: "a", BootID: "b", Instance: "i", Queues: []string{"default"}, Executors: executors,
				Slots: 2, Capacity: ci.Resources{MilliCPU: 8000, Memory: 8 << 30}, Capabilities: declaring(), State: ci.AgentReady,
			}})
			synctest.Wait()
		}
		offer("docker")
		b.run("r", 1, 0)
		b.schedule(func(s *Scheduler) {
			if why, _ := s.Why("r", "s0"); why.Code != ci.WaitNoAgent {
				t.Errorf("without its executor the step waits for %+v", why)
			}
			offer("docker", "process")
			if b.assigned("r") != 1 {
				t.Error("the step waits on")
			}
		})
	})
}

func TestPausesAreKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.agent("a", 2)
		b.run("r", 1, b.now().Add(10*time.Second))
		b.schedule(func(s *Scheduler) {
			if why, _ := s.Why("r", "s0"); why.Code != ci.WaitBackoff || b.assigned("r") != 0 {
				t.Errorf("in its pause: %+v, %d assigned", why, b.assigned("r"))
			}
			time.Sleep(11 * time.Second) // synctest's fake clock
			synctest.Wait()
			if b.assigned("r") != 1 {
				t.Error("not assigned after its pause")
			}
		})
	})
}

func TestUnknownOutcomesAreTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.agent("a", 4)
		b.run("r", 2, 0)
		b.SetFault(statetest.LoseFirst(3, new(state.AssignAttempt).Name()))
		b.schedule(func(*Scheduler) {
			time.Sleep(time.Second) // synctest's fake clock
			synctest.Wait()
			if n := b.assigned("r"); n != 2 {
				t.Errorf("%d assigned after failures", n)
			}
		})
	})
}

// A change to a run keeps the attempts that still wait, and removes the others.
func TestWhatWaitsStays(t *testing.T) {
	t.Parallel()
	run := &ci.Run{ID: "r", Tenant: "t", Workflow: &ci.Workflow{Name: "w", Steps: []ci.Step{{ID: "a", Executor: ci.ExecutorProcess, Run: "x"}, {ID: "b", Executor: ci.ExecutorProcess, Run: "x"}}}}
	for _, id := range []string{"a", "b"} {
		run.Steps = append(run.Steps, &ci.StepRun{ID: id, State: ci.StepQueued, Attempts: []*ci.Attempt{{ID: ci.AttemptID("1" + id), State: ci.AttemptQueued}}})
	}
	term := newPlanner()
	term.syncRun(state.New().View(), "r", run)
	term.enqueueReady(0)
	before := term.waiting["1a"]
	if before == nil || term.fair.Len() != 2 {
		t.Fatalf("%d of two attempts wait", term.fair.Len())
	}
	change := func(i int, attempts ...*ci.Attempt) {
		next := *run
		next.Steps = slices.Clone(run.Steps)
		next.Steps[i] = &ci.StepRun{ID: run.Steps[i].ID, State: ci.StepQueued, Attempts: attempts}
		run = &next
		term.syncRun(state.New().View(), "r", run)
	}
	change(1, &ci.Attempt{ID: "1b", State: ci.AttemptQueued, Want: ci.WantCancel})
	if term.waiting["1a"] != before || term.waiting["1b"] != nil || term.fair.Len() != 1 || len(term.byStep) != 1 {
		t.Errorf("after a cancel %d wait: %v", term.fair.Len(), term.byStep)
	}
	change(0, run.Steps[0].Last(), &ci.Attempt{ID: "2a", State: ci.AttemptQueued})
	if term.waiting["1a"] != nil || term.waiting["2a"] == nil || term.byStep[stepKey{"r", "a"}] != term.waiting["2a"] {
		t.Errorf("a new attempt does not take the old one's place: %v", term.byStep)
	}
	term.syncRun(state.New().View(), "r", nil)
	if len(term.waiting) != 0 || len(term.seen) != 0 || len(term.byStep)+len(term.lanes) != 0 || len(term.paused) != 0 || term.fair.Len() != 0 {
		t.Errorf("a run that is gone has %d waiting", len(term.waiting))
	}
}
