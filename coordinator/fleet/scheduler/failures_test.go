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

// single creates a run of one step, named s, and queues it.
func (b *fixture) single(run ci.RunID, commit string, edit func(*ci.Step)) {
	step := ci.Step{ID: "s", Executor: "process", Queue: "default", Run: "x"}
	if edit != nil {
		edit(&step)
	}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Version: 1, Name: "w", Steps: []ci.Step{step}})
	if err != nil {
		b.t.Fatal(err)
	}
	b.must(&parts[0])
	b.must(&state.CreateRun{Run: ci.Run{ID: run, Tenant: "t", WorkflowHash: hash, Source: ci.Source{SHA: commit}}})
	b.must(&state.QueueAttempt{Run: run, Step: "s", Attempt: ci.AttemptID(run)})
}

func (b *fixture) last(run ci.RunID) *ci.Attempt { return b.store.View().Run(run).Steps[0].Last() }

// reject makes the agent reject a run's attempt, and queues the next.
func (b *fixture) reject(run ci.RunID, reason ci.Reason) {
	a := b.last(run)
	b.must(&state.ReportAttempt{
		Run: run, Step: "s", Attempt: a.ID, Fence: a.Fence, Agent: a.Agent, Phase: state.PhaseRejected, Outcome: ci.AttemptRejected, Reason: reason,
	})
	b.must(&state.QueueAttempt{Run: run, Step: "s", Attempt: a.ID + "x", PreferOther: true})
}

// free ends a run's attempt.
func (b *fixture) free(run ci.RunID) {
	a := b.last(run)
	b.must(&state.LoseAttempt{Run: run, Step: "s", Attempt: a.ID, Fence: a.Fence, Reason: ci.ReasonAgentLost})
}

// placed checks a run's agent once the scheduler is idle. "" means that the run waits.
func (b *fixture) placed(run ci.RunID, want ci.AgentID) {
	b.t.Helper()
	synctest.Wait()
	if got := b.last(run).Agent; got != want {
		b.t.Fatalf("run %s is on agent %q, want %q", run, got, want)
	}
}

func (b *fixture) waits(s *Scheduler, run ci.RunID, want ci.WaitCode) {
	b.t.Helper()
	b.placed(run, "")
	why, _ := s.Why(run, "s")
	if why.Code != want || s.Backlog()[Wait{"default", want}] == 0 {
		b.t.Fatalf("run %s waits with %+v among %v, want %s", run, why, s.Backlog(), want)
	}
}

func later(d time.Duration) { <-time.After(d) }

func TestFailedStepWaitsForAnotherHost(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		then func(*fixture)
		want ci.AgentID
	}{
		"its slot becomes free": {func(b *fixture) { b.free("busy") }, "good"},
		"it is drained":         {func(b *fixture) { b.must(&state.DrainAgent{ID: "good"}) }, "bad"},
		"it stays busy":         {func(*fixture) { later(secondChanceAfter + time.Minute) }, "bad"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t)
				b.agent("good", 1)
				b.schedule(func(s *Scheduler) {
					b.single("busy", "", nil)
					b.placed("busy", "good")
					b.agent("bad", 4)
					b.single("run", "", nil)
					b.placed("run", "bad")
					b.reject("run", ci.ReasonCheckout)
					b.waits(s, "run", ci.WaitOtherHost)
					c.then(b)
					b.placed("run", c.want)
					if a := b.last("run"); a.AgentName != string(c.want) {
						t.Errorf("the attempt names its host %q", a.AgentName)
					}
				})
			})
		})
	}
}

func TestRejectedStepKeepsItsPlace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.agent("bad", 1)
		b.schedule(func(*Scheduler) {
			later(time.Second)
			b.single("first", "", nil)
			later(time.Second)
			b.single("second", "", nil)
			later(time.Second)
			b.must(&state.DrainAgent{ID: "bad"})
			b.reject("first", ci.ReasonCheckout)
			b.agent("good", 1)
			b.placed("first", "good")
		})
	})
}

func TestStepAvoidsTheRestOfABrokenZone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.agent("good", 1)
		b.schedule(func(s *Scheduler) {
			b.single("busy", "", nil)
			b.placed("busy", "good")
			for i := range 4 {
				b.agent(fmt.Sprint("bad", i), 1)
			}
			for i := range 4 {
				b.single(ci.RunID(fmt.Sprint("r", i)), "", nil)
				synctest.Wait()
			}
			for range 2 {
				for i := range 4 {
					if run := ci.RunID(fmt.Sprint("r", i)); b.last(run).Agent != "" {
						b.reject(run, ci.ReasonImagePull)
						synctest.Wait()
					}
				}
			}
			b.waits(s, "r3", ci.WaitOtherHost)
		})
	})
}

func TestImageGoesToItsPlatform(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		for id, arch := range map[ci.AgentID]string{"amd1": "amd64", "amd2": "amd64", "arm": "arm64"} {
			b.must(&state.RegisterAgent{Agent: ci.Agent{
				ID: id, Name: string(id), Queues: []string{"default"}, Executors: []string{"process"}, Slots: 1, Tags: map[string]string{"os": "linux", "arch": arch},
				Capabilities: declaring(),
			}})
		}
		image := func(s *ci.Step) { s.Image = "arm-only" }
		b.schedule(func(s *Scheduler) {
			b.single("first", "", image)
			b.placed("first", "amd1")
			b.reject("first", ci.ReasonImagePlatform)
			b.placed("first", "arm")
			b.single("second", "", image)
			b.waits(s, "second", ci.WaitOtherHost)
			later(platformFailureTTL)
			b.single("third", "", image)
			b.placed("third", "amd1")
		})
	})
}

func TestWithdrawnHostTakesNoSteps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.agent("bad", 4)
		b.agent("good", 1)
		b.must(&state.WithdrawAgent{ID: "bad"})
		b.must(&state.DrainAgent{ID: "good"})
		b.schedule(func(s *Scheduler) {
			b.single("run", "", nil)
			b.waits(s, "run", ci.WaitUnhealthy)
			b.must(&state.ReadmitAgent{ID: "bad"})
			b.placed("run", "bad")
		})
	})
}

func exclusive(key string) func(*ci.Step) {
	return func(s *ci.Step) { s.Caches = []ci.CacheSpec{{Path: "target", Key: key, Mode: "exclusive"}} }
}

func TestExclusiveCacheHasOneStepOnEachHost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.agent("a", 8)
		b.agent("b", 4)
		for _, run := range []ci.RunID{"r1", "r2", "r3"} {
			b.single(run, string(run), exclusive("k"))
		}
		b.schedule(func(s *Scheduler) {
			b.placed("r1", "a")
			b.placed("r2", "b")
			b.waits(s, "r3", ci.WaitCache)
			b.single("other", "", exclusive("another key"))
			b.placed("other", "a")
			b.free("r2")
			b.placed("r3", "b")
		})
	})
}

func TestHashedKeysMayDifferBetweenCommits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.agent("a", 8)
		hashed := exclusive(`k-${{ hash("lock") }}`)
		b.schedule(func(s *Scheduler) {
			b.single("r1", "one", hashed)
			b.single("r2", "one", hashed)
			b.waits(s, "r2", ci.WaitCache)
			b.must(&state.WantAttempt{Run: "r2", Step: "s", Attempt: "r2", Want: ci.WantCancel})
			b.single("r3", "two", hashed)
			b.placed("r3", "a")
			b.single("r4", "three", hashed)
			b.waits(s, "r4", ci.WaitCache)
		})
	})
}

func TestStoppingAgentTakesNoSteps(t *testing.T) {
	t.Parallel()
	stopping := host("a", func(h *Host) { h.Agent.Stopping = true })
	_, why := place(Need{Tenant: "t", Executor: "docker", Queue: "default"}, &Fleet{hosts: []*Host{stopping}})
	if why.Detail != "agent a is stopped" {
		t.Errorf("the step waits with %+v", why)
	}
}

func TestWaitNamesTheHostThatHasLostItsEngine(t *testing.T) {
	t.Parallel()
	processes := func(h *Host) { h.Agent.Executors = []string{"process"} }
	hosts := []*Host{host("a", processes), host("b", processes)}
	hosts[1].Agent.Tags[ci.TagDockerEngine] = "no response"
	_, why := place(Need{Tenant: "t", Executor: "docker", Queue: "default"}, &Fleet{hosts: hosts})
	if !strings.Contains(why.Message, "agent b") || !strings.HasSuffix(why.Message, "no response") {
		t.Errorf("the step waits with %+v", why)
	}
}
