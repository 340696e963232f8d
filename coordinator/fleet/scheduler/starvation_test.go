package scheduler

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// requeueUnanswered simulates the engine for an agent that never responds: it withdraws each assignment after
// 15 s and queues the step again. It returns the number of assignments.
func (b *fixture) requeueUnanswered(run string, duration time.Duration) (times int) {
	for end := b.now().Add(duration); b.now() < end; time.Sleep(time.Second) {
		synctest.Wait()
		a := b.store.View().Run(ci.RunID(run)).Step("s0").Last()
		if a.State != ci.AttemptAssigned || b.now().Sub(a.AssignedAt) < 15*time.Second {
			continue
		}
		times++
		b.must(&state.UnacceptAttempt{Run: ci.RunID(run), Step: "s0", Attempt: a.ID, Fence: a.Fence})
		b.must(&state.QueueAttempt{Run: ci.RunID(run), Step: "s0", Attempt: ci.AttemptID(fmt.Sprintf("%s-again%d", run, a.Number)), PreferOther: true})
	}
	return times
}

// A connected agent that never accepts a step gets an increasing backoff, which the wait reason reports. A
// new session resets the backoff.
func TestMuteAgentIsPassedOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.agent("a", 2)
		b.run("r", 1, 0)
		b.schedule(func(s *Scheduler) {
			if n := b.requeueUnanswered("r", 2*time.Hour); n < 4 || n > 8 {
				t.Errorf("the same agent was asked %d times in two hours", n)
			}
			if why, _ := s.Why("r", "s0"); why.Code != ci.WaitUnanswered || !strings.Contains(why.Message, "agent a is connected") {
				t.Errorf("the step waits because of %+v", why)
			}
			b.agent("a", 2) // it was restarted
			synctest.Wait()
			if b.assigned("r") != 1 {
				t.Error("a new session of the agent is passed over, too")
			}
		})
	})
}

// queueWithCores creates a run of one step that requests this many cores.
func (b *fixture) queueWithCores(id string, tenant ci.TenantID, cores int64) {
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Version: 1, Name: "w", Steps: []ci.Step{{ID: "s0", Executor: "process", Queue: "default", Run: "x"}}})
	if err != nil {
		b.t.Fatal(err)
	}
	for i := range parts {
		b.must(&parts[i])
	}
	b.must(&state.CreateRun{Run: ci.Run{ID: ci.RunID(id), Tenant: tenant, WorkflowHash: hash}})
	b.must(&state.QueueAttempt{Run: ci.RunID(id), Step: "s0", Attempt: ci.AttemptID(id), Resources: ci.Resources{MilliCPU: cores * 1000}})
}

// A step that needs an entire agent gets one although small steps are always waiting. Meanwhile the small
// steps run on other agents.
func TestLargeStepGetsItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "u"}})
		b.agent("a", 8)
		b.agent("b", 8)
		b.schedule(func(s *Scheduler) {
			small := 0
			more := func() {
				small++
				b.queueWithCores(fmt.Sprintf("small%04d", small), "t", 1)
			}
			for range 40 {
				more()
			}
			synctest.Wait()
			b.queueWithCores("large", "u", 8)
			waited, minShortfall := time.Duration(0), 16
			for b.assigned("large") == 0 && waited < time.Hour {
				busy := 0
				b.store.View().ActiveRuns(func(r *ci.Run) bool {
					if a := r.Steps[0].Last(); a.State == ci.AttemptAssigned {
						busy++
						// Each takes a minute and a bit, so that no two end together.
						if b.now().Sub(a.AssignedAt) > time.Minute+time.Duration(a.Fence%16)*3*time.Second {
							b.must(&state.LoseAttempt{Run: r.ID, Step: "s0", Attempt: a.ID, Fence: a.Fence})
							b.must(&state.EndStep{Run: r.ID, Step: "s0", Generation: 1, State: ci.StepLost, Result: a.ID})
							b.must(&state.SetRun{Run: r.ID, State: ci.RunFailed})
							more()
						}
					}
					return true
				})
				minShortfall = min(minShortfall, busy)
				time.Sleep(time.Second)
				waited += time.Second
				synctest.Wait()
			}
			if waited < reserveAfter || waited > reserveAfter+5*time.Minute {
				t.Errorf("the large step waited %s", waited)
			}
			if minShortfall < 7 {
				t.Errorf("others had %d places at times", minShortfall)
			}
		})
	})
}

func TestNearestHost(t *testing.T) {
	t.Parallel()
	busy := func(id string, steps int, cores int64) *Host {
		return host(id, func(h *Host) { h.Slots -= steps; h.Free.MilliCPU -= cores * 1000 })
	}
	need := func(cores int64) Need {
		return Need{Tenant: "t", Executor: "docker", Queue: "default", Resources: ci.Resources{MilliCPU: cores * 1000}}
	}
	for name, c := range map[string]struct {
		need  Need
		hosts []*Host
		want  string
	}{
		"as large as the others": {need(1), []*Host{busy("a", 4, 4)}, ""},
		"larger":                 {need(2), []*Host{busy("a", 4, 4)}, "a"},
		"the emptier one":        {need(4), []*Host{busy("a", 4, 4), busy("b", 3, 3)}, "b"},
		"its turn comes on one":  {need(2), []*Host{busy("a", 4, 4), busy("b", 1, 4)}, ""},
		"kept for another":       {need(4), []*Host{host("a", func(h *Host) { h.Kept = "x"; h.Free.MilliCPU = 0; h.Slots = 0 })}, ""},
	} {
		got := ""
		if h := (&Fleet{hosts: c.hosts}).closestFit(c.need); h != nil {
			got = h.Agent.Name
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
