package hosting

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

func withWorker(c service.Config, replicas int, command string) service.Config {
	c.Processes = []service.Process{{
		Name: "worker", Command: []string{command}, Replicas: replicas, MaxParallel: 1, Health: service.Health{Deadline: time.Minute},
	}}
	return c
}

// processWorld has the given quota. A process with the command crash never becomes healthy.
func processWorld(t *testing.T, units int64) *world {
	w := quotaWorld(t, units)
	w.behave = func(a *service.Assignment, s service.Status) (service.Status, bool) {
		if a.Process != "" && (a.Config.Port != 0 || len(a.Volumes) > 0 || len(a.Config.Before) > 0) {
			t.Fatalf("process %s has a part of deploy: %+v", a.Process, a)
		}
		crashes := a.Want == service.WantRun && slices.Contains(a.Config.Command, "crash")
		return service.Status{State: service.StateRestarting, Restarts: 5, Message: "no queue"}, crashes
	}
	return w
}

// wantInstances compares all instances, as PROCESS:IMAGE.
func (w *world) wantInstances(want string) {
	w.t.Helper()
	v := w.view()
	var got []string
	for _, in := range v.Service(api).Instances {
		got = append(got, in.Process+":"+v.Release(v.Deployment(api, in.Deployment).Release).Image)
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		w.t.Fatalf("instances %q, want %q: %+v", got, want, v.Service(api))
	}
}

func TestProcessesRollOutAndBackWithTheService(t *testing.T) {
	w := processWorld(t, 4) // the quota is full, which must not keep the service from being replaced
	w.deploy("one", withWorker(sized(2), 2, "work"))
	w.neverBelow(2)
	w.deploy("two", withWorker(sized(2), 2, "work"))
	w.wantInstances(":two :two worker:two worker:two")
	w.wantServing("two two")

	d := w.deploy("three", withWorker(sized(2), 2, "crash"))
	if d.Phase != service.PhaseFailed || !strings.Contains(d.Reason, "process worker: a new instance keeps exiting") {
		t.Errorf("%s: %s", d.Phase, d.Reason)
	}
	w.wantInstances(":two :two worker:two worker:two")
	w.finish(&state.StartDeployment{ID: "back", Key: api, Kind: service.KindRollback})
	w.wantInstances(":one :one worker:one worker:one")

	w.deploy("four", sized(4))
	w.wantInstances(":four :four :four :four")
	if err := w.try(w.request(api, "five", service.Settings{Config: withWorker(sized(2), 3, "work")})); err == nil {
		t.Error("processes beyond the quota were admitted")
	}
}

func TestProcessesStartAfterBeforeAndTheCanary(t *testing.T) {
	w, c := processWorld(t, 10), withWorker(sized(2), 1, "work")
	c.Before, c.Update.Canary, c.Update.CanaryWait = []string{"migrate"}, 1, time.Minute
	w.deploy("one", c)
	w.check = func() {
		s := w.view().Service(api)
		for _, in := range s.Instances {
			if in.Process != "" && in.Deployment == s.Target && in.Want == service.WantRun &&
				w.view().Deployment(api, s.Target).Phase != service.PhaseRolling {
				t.Fatalf("the worker starts too early: %+v", s)
			}
		}
	}
	w.deploy("badmigration", c)
	w.wantInstances(":one :one worker:one")
	w.deploy("two", c)
	w.wantInstances(":two :two worker:two")
	if w.tasks["two"] != 1 {
		t.Errorf("before ran %d times", w.tasks["two"])
	}
}

func TestStopFirstProcessNeverRunsTwice(t *testing.T) {
	w, c := processWorld(t, 10), withWorker(withVolume(sized(1)), 1, "beat")
	c.Processes[0].StopFirst = true
	w.deploy("one", c)
	w.check = func() {
		live := slices.DeleteFunc(slices.Clone(w.view().Service(api).Instances), func(in service.Instance) bool {
			return in.Process == "" || !in.Holds() || in.Status.State == service.StatePrepared && in.Want == service.WantStop
		})
		if len(live) > 1 {
			t.Fatalf("%+v", live)
		}
	}
	w.deploy("two", c)
	w.wantInstances(":two worker:two")
}

func TestProcessScaleLastsUntilTheFileChanges(t *testing.T) {
	w := processWorld(t, 4)
	w.deploy("one", withWorker(sized(1), 1, "work"))
	if err := w.try(&state.ScaleProcess{Key: api, Process: "worker", Replicas: new(4)}); err == nil {
		t.Error("the process was scaled beyond the quota")
	}
	w.setQuota(1000)
	if err := w.try(&state.ScaleProcess{Key: api, Process: "worker", Replicas: new(service.MaxReplicas)}); err == nil {
		t.Error("the service was scaled beyond its limit")
	}
	w.setQuota(4)
	w.must(&state.ScaleProcess{Key: api, Process: "worker", Replicas: new(3)})
	if err := w.try(&state.ScaleService{Key: api, Replicas: 2}); err == nil {
		t.Error("deploy took the quota of the process")
	}
	w.deploy("two", withWorker(sized(1), 1, "work"))
	w.wantInstances(":two worker:two worker:two worker:two")
	w.deploy("three", withWorker(sized(1), 2, "work"))
	w.deploy("four", withWorker(sized(1), 1, "work"))
	w.wantInstances(":four worker:four")
}

func TestProcessDoesNotStandInForDeploy(t *testing.T) {
	w := processWorld(t, 10)
	w.deploy("one", withWorker(withVolume(sized(1)), 1, "work"))
	w.must(&state.ScaleService{Key: api})
	w.settle()
	w.must(&state.DeleteVolume{Key: api, Volume: "data"})
	if w.wantInstances("worker:one"); !w.view().Idle(api) {
		t.Error("a worker verifies a release whose deploy has not run")
	}
	if w.deploy("two", withWorker(sized(0), 1, "work")); w.view().Idle(api) {
		t.Error("a service that has only a worker cannot be verified")
	}
}

func TestProcessLeavesALostHostAndEndsWithItsService(t *testing.T) {
	w := processWorld(t, 10)
	w.deploy("one", withWorker(withVolume(sized(1)), 1, "work"))
	worker := func(in service.Instance) bool { return in.Process != "" && in.Healthy() }
	instances := w.view().Service(api).Instances
	lost := instances[slices.IndexFunc(instances, worker)].Agent
	w.must(&state.AgentSilent{ID: lost})
	w.now = w.now.Add(time.Minute)
	w.settle()
	if !slices.ContainsFunc(w.view().Service(api).Instances, func(in service.Instance) bool { return worker(in) && in.Agent != lost }) {
		t.Errorf("%+v", w.view().Service(api))
	}
	w.must(&state.RemoveService{Key: api})
	if w.settle(); w.view().Service(api) != nil {
		t.Errorf("%+v", w.view().Service(api))
	}
}
