package scheduler

import (
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// queueCached queues the only step of a workflow that is named after the run.
func (b *fixture) queueCached(id string, cache ci.CacheSpec) {
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Version: 1, Name: id, Steps: []ci.Step{
		{ID: "s", Executor: "process", Queue: "default", Run: "x", Caches: []ci.CacheSpec{cache}},
	}})
	if err != nil {
		b.t.Fatal(err)
	}
	b.must(&parts[0])
	b.must(&state.CreateRun{Run: ci.Run{ID: ci.RunID(id), Tenant: "t", WorkflowHash: hash}})
	b.must(&state.QueueAttempt{Run: ci.RunID(id), Step: "s", Attempt: ci.AttemptID(id)})
	synctest.Wait()
}

func TestStepsFollowTheirCaches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		cache := ci.CacheSpec{Path: "c", Key: "go-${{ hash('go.sum') }}", Scope: "tenant"}
		place := func(run string, cache ci.CacheSpec, want ci.AgentID) *ci.Attempt {
			t.Helper()
			b.queueCached(run, cache)
			a := b.store.View().Run(ci.RunID(run)).Steps[0].Last()
			if a.Agent != want {
				t.Fatalf("run %s went to agent %q, want %s", run, a.Agent, want)
			}
			return a
		}
		b.agent("small", 2)
		b.schedule(func(*Scheduler) {
			a := place("first", cache, "small")
			b.finish("first", a)
			b.agent("large", 8)
			place("other-key", ci.CacheSpec{Path: "c", Key: "node", Scope: "tenant"}, "large")
			place("same-key", cache, "small")
		})
		b.schedule(func(*Scheduler) {
			place("new-leader", cache, "small")
			place("holder-is-full", cache, "large")
		})
	})
}

func (b *fixture) finish(run ci.RunID, a *ci.Attempt) {
	b.must(&state.AcceptAttempt{Run: run, Step: "s", Attempt: a.ID, Fence: a.Fence, Agent: a.Agent, Incarnation: b.store.View().Agent(a.Agent).Incarnation})
	b.must(&state.ReportAttempt{Run: run, Step: "s", Attempt: a.ID, Fence: a.Fence, Agent: a.Agent, Phase: state.PhaseFinal, Outcome: ci.AttemptSucceeded, Exited: true})
	synctest.Wait()
}

func TestCacheScores(t *testing.T) {
	uses := func(change func(*ci.Run, *ci.Step, *ci.Attempt)) []cacheUse {
		r := &ci.Run{Tenant: "t", Workflow: &ci.Workflow{Name: "w", Steps: []ci.Step{
			{ID: "s", Caches: []ci.CacheSpec{{Key: "go-1", Restore: []string{"go-"}, Scope: "workflow"}}},
		}}}
		a := &ci.Attempt{}
		change(r, &r.Workflow.Steps[0], a)
		return cachesOf(r, &r.Workflow.Steps[0], a)
	}
	index := cacheIndex{}
	for agent, change := range map[ci.AgentID]func(*ci.Run, *ci.Step, *ci.Attempt){
		"same":         func(*ci.Run, *ci.Step, *ci.Attempt) {},
		"other step":   func(_ *ci.Run, s *ci.Step, _ *ci.Attempt) { s.ID = "other" },
		"prefix":       func(_ *ci.Run, s *ci.Step, _ *ci.Attempt) { s.Caches[0].Key = "go-0" },
		"other key":    func(_ *ci.Run, s *ci.Step, _ *ci.Attempt) { s.Caches[0].Key = "node" },
		"other scope":  func(_ *ci.Run, s *ci.Step, _ *ci.Attempt) { s.Caches[0].Scope = "step" },
		"other tenant": func(r *ci.Run, _ *ci.Step, _ *ci.Attempt) { r.Tenant = "u" },
		"other file":   func(r *ci.Run, _ *ci.Step, _ *ci.Attempt) { r.Workflow.Name = "v" },
		"other trust":  func(_ *ci.Run, _ *ci.Step, a *ci.Attempt) { a.Trust = ci.TrustProtected },
	} {
		index.add(uses(change), agent)
	}
	want := map[ci.AgentID]int{"same": 2, "other step": 2, "prefix": 1}
	if diff := cmp.Diff(want, index.scores(uses(func(*ci.Run, *ci.Step, *ci.Attempt) {}))); diff != "" {
		t.Error(diff)
	}
}
