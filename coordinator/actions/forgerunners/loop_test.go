package forgerunners_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/actions/forgerunners"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/leadertest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

const label, repo = "slipway", "acme/app"

var key = ci.LabelKey{Forge: "hub", Scope: "acme", Label: label}

// world is a leader, an agent and a forge on a virtual clock.
type world struct {
	*testing.T
	*leadertest.RunnerFleet
	leader *leadertest.Leader
	forge  *fakeForge
}

func inWorld(t *testing.T, slots, maxRunners int, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, leader: leadertest.Start(t, nil), forge: &fakeForge{runners: map[int64]*fakeRunner{}}}
		w.leader.AddTenant("shop")
		w.must(&state.PutForge{Forge: ci.Forge{Name: key.Forge, Kind: ci.ForgeGitea, URL: "https://git.test"}})
		w.leader.AddLabel(ci.ServedLabel{Key: key, Tenant: "shop", Max: maxRunners})
		w.RunnerFleet = w.leader.ServeRunners(fakeForges{w.forge}, slots, w.forge.program)
		w.Killed = w.forge.killed
		test(w)
	})
}

func (w *world) must(op state.Op) {
	w.Helper()
	if _, err := w.leader.Propose(w.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		w.Fatal(err)
	}
}

func (*world) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (w *world) queue(count int, duration time.Duration, labels ...string) (last int64) {
	w.forge.change(func() {
		for range count {
			last = int64(len(w.forge.jobs) + 1)
			job := forge.Job{ForgeJob: ci.ForgeJob{ID: last, Repo: repo, Name: fmt.Sprint("job ", last)}, State: forge.JobQueued, Labels: labels}
			w.forge.jobs = append(w.forge.jobs, &fakeJob{Job: job, duration: duration})
		}
	})
	return last
}

func (w *world) runners() (created, live int) {
	v := w.leader.Store.View()
	for _, r := range state.ForgeRunners(v) {
		if !v.Run(r.Run).State.Terminal() {
			live++
		}
	}
	return w.leader.Count("run.create"), live
}

func (w *world) status() forgerunners.Status { return w.Service().Status(key) }

func (w *world) wantWait(jobs int, reason string) {
	w.Helper()
	for _, wait := range w.status().Waits {
		if wait.Jobs == jobs && strings.Contains(wait.Reason, reason) {
			return
		}
	}
	w.Errorf("want %d jobs that wait because %q: %+v", jobs, reason, w.status())
}

func (w *world) wantNothingLeft() {
	w.Helper()
	rows, open := state.ForgeRunners(w.leader.Store.View()), w.forge.count("")
	w.forge.change(func() {
		if len(rows)+len(w.forge.runners)+open > 0 {
			w.Errorf("%d runners, %d registrations and %d jobs remain: %+v", len(rows), len(w.forge.runners), open, w.status())
		}
	})
}

func TestEachJobGetsOneRunner(t *testing.T) {
	t.Parallel()
	inWorld(t, 4, 6, func(w *world) {
		w.queue(10, time.Minute, label)
		w.pass(10 * time.Second)
		if status := w.status(); status.Running != 4 || status.Waiting != 6 {
			w.Errorf("four slots have the status %+v", status)
		}
		w.wantWait(2, "waits for a host: all slots are busy")
		w.wantWait(4, "its maximum of 6")
		w.pass(4 * time.Minute)
		w.wantNothingLeft()
		if created, _ := w.runners(); created != 10 || w.leader.Count("runner.job") != 10 {
			w.Errorf("10 jobs had %d runners, and %d runs link to a job", created, w.leader.Count("runner.job"))
		}
	})
}

func TestOtherJobsGetNoRunner(t *testing.T) {
	t.Parallel()
	inWorld(t, 4, 6, func(w *world) {
		w.queue(1, 0, "ubuntu-latest")
		w.queue(1, 0, label, "gpu")
		w.queue(1, 0)
		w.pass(time.Minute)
		w.wantWait(1, "reusable workflow")
		w.wantWait(1, `runs-on asks for "slipway, gpu"`)
		if created, _ := w.runners(); created > 0 || w.status().Waiting != 2 {
			w.Errorf("%d runners were created: %+v", created, w.status())
		}
	})
}

func TestCanceledJobsReleaseTheirRunners(t *testing.T) {
	t.Parallel()
	inWorld(t, 2, 10, func(w *world) {
		w.forge.change(func() { w.forge.deaf = true })
		w.queue(5, 0, label)
		w.pass(10 * time.Second)
		w.forge.cancelQueued()
		w.pass(30 * time.Second)
		w.wantNothingLeft()
	})
}

func TestCanceledJobStopsItsRunner(t *testing.T) {
	t.Parallel()
	inWorld(t, 2, 10, func(w *world) {
		w.queue(1, time.Hour, label)
		w.pass(time.Minute)
		w.forge.change(func() {
			w.forge.end(w.forge.runners[1], "canceled")
			w.forge.unaware = true
		})
		w.pass(7 * time.Second)
		w.wantNothingLeft()
	})
}

func TestRemovedLabelFinishesItsJobs(t *testing.T) {
	t.Parallel()
	inWorld(t, 2, 10, func(w *world) {
		w.queue(5, time.Minute, label)
		w.pass(10 * time.Second)
		w.must(&state.UnserveLabel{Key: key})
		w.pass(2 * time.Minute)
		if passed := w.forge.count("passed"); passed != 2 {
			w.Errorf("%d jobs have passed, and 2 were running", passed)
		}
		w.forge.cancelQueued()
		w.wantNothingLeft()
	})
}

func TestBrokenRunnersAreNotStartedInALoop(t *testing.T) {
	t.Parallel()
	for name, reason := range map[string]string{"crashing": "the runner program exited", "deaf": "none of the waiting jobs"} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 10, 10, func(w *world) {
				w.forge.change(func() { w.forge.crashing, w.forge.deaf = name == "crashing", name == "deaf" })
				w.queue(5, 0, label)
				w.pass(20 * time.Minute)
				if created, _ := w.runners(); created > 25 { // a deaf runner is replaced at once, so each round can have two
					w.Errorf("%d runners were started in 20 minutes", created)
				}
				if status := fmt.Sprint(w.status()); !strings.Contains(status, reason) {
					w.Errorf("the status does not say %q: %s", reason, status)
				}
				w.forge.change(func() { w.forge.crashing, w.forge.deaf = false, false })
				w.pass(6 * time.Minute)
				w.wantNothingLeft()
			})
		})
	}
}

// Only the loss of a host may cost a job its runner.
func TestJobsSurviveRandomFaults(t *testing.T) {
	t.Parallel()
	seed := testkit.Seed(t)
	for round := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, round))
		slots, maxRunners := 1+random.IntN(5), 1+random.IntN(8)
		inWorld(t, slots, maxRunners, func(w *world) {
			lost := 0
			for range 60 {
				switch random.IntN(12) {
				case 0:
					w.ChangeLeader()
				case 1:
					before := w.forge.count("lost")
					w.LoseHost()
					lost += w.forge.count("lost") - before
				case 2:
					w.forge.cancelQueued()
				case 3, 4:
					w.forge.change(func() { w.forge.down, w.forge.loseAnswers = random.IntN(4) == 0, random.IntN(4) == 0 })
				case 5, 6:
					w.must(&state.HintJob{Forge: key.Forge, Repo: repo, Job: w.queue(1, time.Second, label)})
				case 7, 8:
					w.queue(1+random.IntN(4), time.Duration(random.Int64N(int64(20*time.Second))), label)
				}
				w.pass(time.Duration(random.Int64N(int64(6 * time.Second))))
				if _, live := w.runners(); live > maxRunners {
					w.Fatalf("round %d: %d runners exceed the maximum of %d", round, live, maxRunners)
				}
			}
			w.forge.change(func() { w.forge.down, w.forge.loseAnswers = false, false })
			for i := 0; i < 30 && w.forge.count("") > 0; i++ {
				w.pass(time.Minute)
			}
			w.pass(2 * time.Minute)
			w.wantNothingLeft()
			if got := w.forge.count("lost"); got != lost {
				w.Errorf("round %d: %d jobs lost their runner, but only %d were on a lost host", round, got, lost)
			}
		})
	}
}
