package hosting

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// jobWorld is a world whose job containers run until the test ends them.
type jobWorld struct {
	*world
	started []service.Assignment
	exits   map[service.InstanceID]int
}

func newJobWorld(t *testing.T) *jobWorld {
	w := &jobWorld{world: quotaWorld(t, 100), exits: map[service.InstanceID]int{}}
	w.behave = func(a *service.Assignment, s service.Status) (service.Status, bool) {
		if !a.Task || a.Process == "" || a.Want != service.WantRun {
			return s, false
		}
		switch code, exited := w.exits[a.ID]; {
		case s.State == service.StatePending:
			s.State, w.started = service.StateStarting, append(w.started, *a)
		case exited && code == 0:
			s.State = service.StateCompleted
		case exited:
			s.State, s.ExitCode, s.Message = service.StateFailed, code, fmt.Sprint("exited with code ", code)
		}
		return s, true
	}
	return w
}

func withJob(schedule, zone string) service.Config {
	c := sized(1)
	c.Jobs = []service.Process{{Name: "clean", Command: []string{"clean"}, Schedule: schedule, Timezone: zone, Timeout: time.Hour}}
	c.Notify = []ci.NotifyTarget{{Kind: ci.NotifySlack, Address: "#shop", Events: []ci.NotifyEvent{ci.NotifyDeploymentFailed, ci.NotifyJobFailed}}}
	return c
}

func (w *jobWorld) wall() time.Time { return time.Unix(1e9, int64(w.now)) }

func (w *jobWorld) pass(d time.Duration) { w.now = w.now.Add(d); w.settle() }

// exit ends the containers that run.
func (w *jobWorld) exit(code int) {
	for _, a := range w.started {
		if _, exited := w.exits[a.ID]; !exited {
			w.exits[a.ID] = code
		}
	}
	w.settle()
}

func (w *jobWorld) runs() []service.JobRun { return state.JobsOf(w.view()).Get(api, "clean").Runs }

// want compares the history, oldest first.
func (w *jobWorld) want(history string) {
	w.t.Helper()
	var got []string
	for _, r := range slices.Backward(w.runs()) {
		text := strings.TrimSpace(r.Release + " " + string(r.State))
		if r.Missed+r.Skipped > 0 {
			text += fmt.Sprintf(" missed=%d skipped=%d", r.Missed, r.Skipped)
		}
		got = append(got, text)
	}
	if strings.Join(got, ", ") != history {
		w.t.Fatalf("history %q, want %q: %+v", strings.Join(got, ", "), history, w.runs())
	}
}

func TestJobSkipsTicksWhileItRunsAndSurvivesRollouts(t *testing.T) {
	w := newJobWorld(t)
	w.deploy("one", withJob("* * * * *", ""))
	w.want("")
	w.pass(time.Minute)
	w.deploy("two", withJob("* * * * *", ""))
	w.deploy("crashes", withJob("* * * * *", ""))
	w.pass(2 * time.Minute)
	w.want("r1 running missed=0 skipped=2")
	w.exit(3)
	w.pass(time.Minute)
	w.want("r1 failed missed=0 skipped=2, r2 running")
	sent := state.ServiceNotifications(w.view(), w.view().Service(api))
	if len(sent) != 2 || sent[1].Event != ci.NotifyJobFailed || sent[0].Event != ci.NotifyDeploymentFailed || w.runs()[1].ExitCode != 3 {
		t.Errorf("notifications %+v, runs %+v", sent, w.runs())
	}

	w.deploy("three", sized(1))
	w.want("r1 failed missed=0 skipped=2, r2 running")
	w.exit(0)
	if jobs := state.JobsOf(w.view()).List(api); len(jobs) > 0 || len(w.view().Service(api).Instances) != 1 {
		t.Errorf("a removed job leaves %+v and %+v", jobs, w.view().Service(api).Instances)
	}
}

func TestOneRunStandsForTheTicksOfAnOutage(t *testing.T) {
	w := newJobWorld(t)
	w.deploy("one", withJob("@hourly", ""))
	w.pass(5 * time.Hour)
	w.exit(0)
	w.want("r1 succeeded missed=4 skipped=0")
	if tick := w.runs()[0].Tick; !tick.Equal(w.wall().Truncate(time.Hour)) {
		t.Errorf("the run has the tick %s at %s", tick, w.wall())
	}
	w.pass(10 * 365 * 24 * time.Hour)
	w.exit(0)
	w.pass(time.Second)
	w.want("r1 succeeded missed=4 skipped=0, r1 succeeded missed=999 skipped=0")
}

func TestChangedScheduleRunsNoEarlierTick(t *testing.T) {
	w := newJobWorld(t)
	w.deploy("one", withJob("@yearly", ""))
	w.pass(72 * time.Hour)
	w.deploy("two", withJob("@daily", ""))
	w.must(&state.StartJob{ID: "manual", Key: api, Job: "clean"})
	w.settle()
	w.exit(0)
	w.want("r2 succeeded")
	if next := state.JobsOf(w.view()).Get(api, "clean").Next; !next.Equal(w.wall().Truncate(24 * time.Hour).Add(24 * time.Hour)) {
		t.Errorf("the next tick is %s at %s", next, w.wall())
	}
}

func TestDailyJobRunsOnceOnTheDaysOfDaylightSaving(t *testing.T) {
	for _, day := range []time.Time{time.Date(2001, 10, 27, 12, 0, 0, 0, time.UTC), time.Date(2002, 3, 30, 12, 0, 0, 0, time.UTC)} {
		w := newJobWorld(t)
		w.pass(day.Sub(w.wall()))
		w.deploy("one", withJob("30 2 * * *", "Europe/Berlin"))
		for range 24 * 4 {
			w.pass(15 * time.Minute)
			w.exit(0)
		}
		w.want("r1 succeeded")
	}
}

func TestSandboxesRunJobsOnlyOnRequest(t *testing.T) {
	w, key := newJobWorld(t), service.Key{Environment: "sandbox", Service: "api", Sandbox: "pr-1"}
	w.finish(w.request(key, "one", service.Settings{Config: withJob("* * * * *", "")}))
	w.pass(time.Hour)
	w.must(&state.StartJob{ID: "manual", Key: key, Job: "clean"})
	w.settle()
	if w.exit(1); len(w.started) != 1 || len(w.view().PendingNotifications()) > 0 {
		t.Errorf("%d runs and the notifications %v", len(w.started), w.view().PendingNotifications())
	}
}

func TestJobOnALostHostBlocksTicksUntilItsTimeout(t *testing.T) {
	w := newJobWorld(t)
	w.deploy("one", withJob("*/10 * * * *", ""))
	w.pass(10 * time.Minute)
	w.must(&state.AgentSilent{ID: w.view().Service(api).Instance(w.runs()[0].Instance).Agent})
	w.pass(time.Hour)
	w.want("r1 running missed=0 skipped=6")
	w.pass(time.Minute)
	w.want("r1 lost missed=0 skipped=6")
	w.pass(10 * time.Minute)
	w.want("r1 lost missed=0 skipped=6, r1 running")
}

func TestRestoredSnapshotRepeatsNoTick(t *testing.T) {
	w := newJobWorld(t)
	w.deploy("one", withWorker(withJob("@hourly", ""), 1, "work"))
	snapshot := w.snapshot()
	w.pass(time.Hour)
	w.exit(0)
	w.loseCluster(snapshot)
	w.reconnect("a0", "a1")
	w.pass(2 * time.Minute)
	w.want("")
	w.wantInstances(":one worker:one")
	w.pass(time.Hour)
	w.want("r1 running")
}

func TestJobWaitsForQuotaAndThenFails(t *testing.T) {
	w := newJobWorld(t)
	w.setQuota(1)
	if err := w.try(w.request(api, "one", service.Settings{Config: withJob("", "")})); err == nil {
		t.Fatal("a deployment whose job could never run was admitted")
	}
	w.setQuota(2)
	w.deploy("one", withJob("", ""))
	w.runStep(1)
	w.must(&state.StartJob{ID: "first", Key: api, Job: "clean"})
	w.pass(time.Minute)
	if w.want("pending"); !strings.Contains(w.runs()[0].Message, "memory quota") || w.view().Service(api).Waiting != "" {
		t.Errorf("the run says %q, and the service %q", w.runs()[0].Message, w.view().Service(api).Waiting)
	}
	w.pass(time.Hour)
	w.must(&state.StartJob{ID: "second", Key: api, Job: "clean"})
	w.settle()
	w.setQuota(3)
	w.settle()
	w.want("failed, r2 running")
}

func TestOneOffRunsOnlyBesideTheDeploymentThatWasChecked(t *testing.T) {
	w := newJobWorld(t)
	w.deploy("one", sized(1))
	w.setQuota(1)
	w.must(&state.StartJob{ID: "a", Key: api, Job: service.OneOff, Deployment: 1, Command: []string{"sh"}})
	w.deploy("two", sized(1))
	w.setQuota(2)
	w.settle()
	if run := state.JobsOf(w.view()).Get(api, service.OneOff).Runs[0]; run.State != service.JobFailed || len(w.started) > 0 {
		t.Errorf("%+v", run)
	}
}

// TestEveryTickIsHandledOnce changes leaders, replays their stale decisions, sets their clocks, deploys and
// cancels at random. No tick may start two containers, none may be unaccounted for, and no two may overlap.
func TestEveryTickIsHandledOnce(t *testing.T) {
	const interval = 10 * time.Second
	for seed := range uint64(25) {
		rnd, w := rand.New(rand.NewPCG(seed, 0)), newJobWorld(t)
		c := withJob("@every 10s", "")
		began := w.deploy("one", c).FinishedAt
		all := map[int]service.JobRun{}
		w.check = func() {
			holding := 0
			for _, in := range w.view().Service(api).Instances {
				if in.IsJob() && in.Status.State != service.StateStopped {
					holding++
				}
			}
			if holding > 1 {
				t.Fatalf("seed %d: two runs overlap: %+v", seed, w.view().Service(api).Instances)
			}
			for _, run := range w.runs() {
				all[run.Number] = run
			}
		}
		var stale []*state.ReconcileService
		for range 300 {
			switch n := rnd.IntN(20); {
			case n < 5: // a leader with a skewed clock decides, and may die before or after its commit
				skew := time.Duration(rnd.IntN(30)-15) * time.Second
				in := Input{View: w.view(), Now: w.now, Wall: w.wall().Add(skew), LostAfter: maxLostAfter, NewID: w.newID}
				if op := Plan(in, api).Op; op != nil {
					if stale = append(stale, op); rnd.IntN(2) == 0 {
						w.must(op)
					}
				}
				w.elect()
			case n < 7 && len(stale) > 0:
				_ = w.try(stale[rnd.IntN(len(stale))]) // it is refused unless nothing has changed
			case n < 10:
				w.lead()
			case n < 14:
				w.work(ci.AgentID(fmt.Sprint("a", rnd.IntN(2))))
			case n < 16:
				w.now = w.now.Add(time.Duration(rnd.IntN(25_000)) * time.Millisecond)
			case n < 18 && len(w.started) > 0:
				w.exits[w.started[len(w.started)-1].ID] = rnd.IntN(2)
			case n == 18 && w.view().Service(api).Target == 0:
				w.must(w.request(api, "next", service.Settings{Config: c}))
			case rnd.IntN(2) == 0:
				_ = w.try(&state.StartJob{ID: w.newID(), Key: api, Job: "clean"}) // refused while a run is active
			default:
				_ = w.try(&state.CancelJob{Key: api, Job: "clean", Number: len(all)}) // refused unless it is active
			}
		}
		w.pass(time.Minute)
		handled, seen := 0, map[string]bool{}
		for _, run := range all {
			if handled += run.Missed + run.Skipped; !run.Tick.IsZero() {
				handled++
			}
		}
		if want := int(w.wall().Truncate(interval).Sub(began.Truncate(interval)) / interval); handled != want {
			t.Errorf("seed %d: %d ticks were handled, want %d", seed, handled, want)
		}
		for _, a := range w.started {
			tick := a.Env["SLIPWAY_JOB_TICK"]
			if tick != "" && seen[tick] {
				t.Errorf("seed %d: the tick %s started two containers", seed, tick)
			}
			seen[tick] = true
		}
		if len(seen) < 3 {
			t.Errorf("seed %d: only the ticks %v ran", seed, seen)
		}
	}
}

func TestJobContinuesAfterAWrongClock(t *testing.T) {
	for name, c := range map[string]struct {
		ahead time.Duration
		want  string
	}{
		"a fast clock runs one tick early": {10 * time.Hour, "r1 succeeded, r1 succeeded missed=9 skipped=0, r1 succeeded"},
		"a slow clock repeats no tick":     {-30 * time.Minute, "r1 succeeded, r1 succeeded"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newJobWorld(t)
			w.deploy("one", withJob("@hourly", ""))
			w.pass(w.wall().Truncate(time.Hour).Add(time.Hour + time.Minute).Sub(w.wall()))
			w.exit(0)
			in := Input{View: w.view(), Now: w.now, Wall: w.wall().Add(c.ahead), LostAfter: maxLostAfter, NewID: w.newID}
			w.must(Plan(in, api).Op)
			for range 2 {
				w.settle()
				w.exit(0)
				w.pass(30 * time.Minute)
			}
			w.exit(0)
			w.want(c.want)
		})
	}
}
