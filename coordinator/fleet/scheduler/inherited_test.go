package scheduler

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// install runs the first step of run r on the only agent. Two steps depend on it, under a key that
// gives no preference by itself.
func (b *fixture) install(mode string, left ci.CacheResult) {
	step := func(id string, needs ...string) ci.Step {
		cache := ci.CacheSpec{Path: "deps", Key: id, Mode: mode, Required: mode != ""}
		return ci.Step{ID: id, Needs: needs, Executor: "process", Queue: "default", Run: "x", Caches: []ci.CacheSpec{cache}}
	}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Version: 1, Name: "w", Steps: []ci.Step{step("s"), step("lint", "s"), step("test", "s")}})
	if err != nil {
		b.t.Fatal(err)
	}
	b.must(&parts[0])
	b.must(&state.CreateRun{Run: ci.Run{ID: "r", Tenant: "t", WorkflowHash: hash}})
	b.must(&state.QueueAttempt{Run: "r", Step: "s", Attempt: "s"})
	synctest.Wait()
	a := b.store.View().Run("r").Step("s").Last()
	b.must(&state.AcceptAttempt{Run: "r", Step: "s", Attempt: a.ID, Fence: a.Fence, Agent: a.Agent, Incarnation: 1})
	b.must(&state.ReportAttempt{
		Run: "r", Step: "s", Attempt: a.ID, Fence: a.Fence, Agent: a.Agent,
		Phase: state.PhaseFinal, Outcome: ci.AttemptSucceeded, Exited: true, Caches: []ci.CacheResult{left},
	})
}

func TestDependentsPreferTheHolder(t *testing.T) {
	for name, c := range map[string]struct {
		mode      string
		immovable bool
		overflow  ci.AgentID
	}{
		"another host fetches the version": {overflow: "large"},
		"the version is too large":         {immovable: true},
		"another host fetches a snapshot":  {mode: ci.CacheSnapshot, overflow: "large"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t)
				expect := func(step string, want ci.AgentID) {
					t.Helper()
					<-time.After(2 * holderRecheck)
					got := b.store.View().Run("r").Step(step).Last().Agent
					if got != want {
						t.Errorf("step %s is on %q, want %q", step, got, want)
					}
				}
				b.must(&state.RegisterAgent{Agent: ci.Agent{
					ID: "holder", Name: "holder", BootID: "b", Queues: []string{"default"}, Executors: []string{"process"}, Slots: 1,
					Capacity: ci.Resources{MilliCPU: 8000, Memory: 8 << 30}, State: ci.AgentReady, Capabilities: declaring(),
				}})
				b.schedule(func(*Scheduler) {
					b.install(c.mode, ci.CacheResult{Path: "deps", Name: "deps", Version: "v", Immovable: c.immovable})
					b.agent("large", 8)
					b.must(&state.QueueAttempt{Run: "r", Step: "lint", Attempt: "lint"})
					expect("lint", "holder")
					b.must(&state.QueueAttempt{Run: "r", Step: "test", Attempt: "test"})
					expect("test", c.overflow)
					b.must(&state.DrainAgent{ID: "holder"})
					expect("test", "large")
				})
			})
		})
	}
}

func TestAnIndexNeedsTheContainerdStore(t *testing.T) {
	classic := &Host{Agent: &ci.Agent{ID: "classic", Capabilities: []ci.Capability{ci.CapRegistry}}}
	containerd := &Host{Agent: &ci.Agent{ID: "containerd", Capabilities: []ci.Capability{ci.CapRegistry, ci.CapImageIndexes}}}
	for name, c := range map[string]struct {
		left      ci.ImageResult
		onClassic bool
	}{
		"one platform":  {ci.ImageResult{Name: "app:1", ID: "id", Platforms: "linux/amd64"}, true},
		"two platforms": {ci.ImageResult{Name: "app:1", ID: "id", Platforms: "linux/amd64,linux/arm64"}, false},
		"attestations":  {ci.ImageResult{Name: "app:1", ID: "id", Platforms: "linux/amd64", Attested: true}, false},
	} {
		w := &ci.Workflow{Steps: []ci.Step{{ID: "build", Docker: ci.DockerHost}, {ID: "push", Needs: []string{"build"}, Docker: ci.DockerHost}}}
		built := &ci.Attempt{Agent: "builder", Images: []ci.ImageResult{c.left}}
		r := &ci.Run{Workflow: w, Steps: []*ci.StepRun{{ID: "build", State: ci.StepPassed, Attempts: []*ci.Attempt{built}}, {ID: "push"}}}
		h := holdersOf(r, &w.Steps[1], &ci.Attempt{})
		if h.serves(classic) != c.onClassic || !h.serves(containerd) {
			t.Errorf("%s: the classic store serves: %v; the containerd store: %v", name, h.serves(classic), h.serves(containerd))
		}
	}
}
