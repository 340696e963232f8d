package hosting

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func (w *world) snapshot() *bytes.Buffer {
	w.t.Helper()
	var b bytes.Buffer
	if err := w.store.Snapshot().Persist(&b); err != nil {
		w.t.Fatal(err)
	}
	return &b
}

// loseCluster restores a snapshot into a new cluster. The hosts keep running their instances.
func (w *world) loseCluster(snapshot *bytes.Buffer) {
	w.t.Helper()
	v := w.view()
	for _, a := range v.Agents() {
		for _, as := range v.Entry(a, api, false).Assignments {
			status := v.Service(api).Instance(as.ID).Status
			w.unassigned[a.ID] = append(w.unassigned[a.ID], service.InstanceReport{ID: as.ID, Key: api, Epoch: as.Epoch, Status: status, Running: as.Running()})
		}
	}
	empty := state.New()
	empty.Apply(1, state.Entry{Commands: []state.Command{{Actor: ci.System, Op: &state.InitCluster{ID: "c", Seed: []byte("new")}}}})
	rebased, _, err := empty.View().Rebase(snapshot, ci.System, v.Stamp())
	var b bytes.Buffer
	if err == nil {
		err = rebased.Persist(&b)
	}
	if err == nil {
		err = w.store.Restore(&b)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	w.index = w.view().Index()
	w.elect()
}

// reconnect sends the hosts' first reports, and lets the leader plan after each.
func (w *world) reconnect(ids ...ci.AgentID) {
	w.t.Helper()
	for _, id := range ids {
		w.lead()
		a := w.view().Agent(id)
		news, _ := w.view().News(a, &service.Report{Instances: w.unassigned[id]})
		w.must(&state.ReportHost{Agent: id, Incarnation: a.Incarnation, Report: news})
	}
}

func (w *world) backends() (ids []service.InstanceID) {
	for _, b := range w.view().Route(api).Backends {
		ids = append(ids, b.Instance)
	}
	slices.Sort(ids)
	return ids
}

// withUnassigned adds the instances that a host runs without an assignment to its report, until they are dismissed.
func (w *world) withUnassigned(a *ci.Agent, report *service.Report) {
	v := w.view()
	strays := v.Strays(a, &service.Report{Instances: w.unassigned[a.ID]})
	w.unassigned[a.ID] = slices.DeleteFunc(w.unassigned[a.ID], func(r service.InstanceReport) bool {
		return slices.Contains(strays, r.ID) || v.Service(api) != nil && v.Service(api).Instance(r.ID) != nil
	})
	report.Instances = append(report.Instances, w.unassigned[a.ID]...)
}

func (w *world) wantNoneUnassigned() {
	w.t.Helper()
	for id, list := range w.unassigned {
		if len(list) > 0 {
			w.t.Errorf("agent %s still runs %+v", id, list)
		}
	}
}

func TestRestoreAdoptsInstancesOfTheSameDeployment(t *testing.T) {
	w := newWorld(t, "a", "b")
	w.deploy("one", config(2))
	snapshot := w.snapshot()
	for _, replicas := range []int{0, 2} {
		w.must(&state.ScaleService{Key: api, Replicas: replicas})
		w.settle()
	}
	running := w.backends()
	w.loseCluster(snapshot)
	w.reconnect("a0", "a1")
	w.settle()
	if got := w.backends(); !slices.Equal(got, running) || len(w.view().Service(api).Instances) != 2 {
		t.Errorf("backends are %v, want %v: %+v", got, running, w.view().Service(api))
	}
}

// newerWorld runs "two", and has restored a snapshot that knows only "one" and perhaps the start of a rollout.
func newerWorld(t *testing.T, c service.Config, rollingOut bool) *world {
	w := newWorld(t, "a", "b")
	w.deploy("one", c)
	if rollingOut {
		w.must(w.request(api, "between", service.Settings{Config: c}))
	}
	snapshot := w.snapshot()
	w.settle()
	w.deploy("two", c)
	running := w.backends()
	w.loseCluster(snapshot)
	w.reconnect("a1", "a0")
	w.settle()
	s := w.view().Service(api)
	if got := w.backends(); !slices.Equal(got, running) || len(s.Instances) > 0 || s.Target != 0 || !strings.Contains(s.Waiting, "after the restored snapshot") {
		t.Fatalf("backends are %v, want %v: %+v", got, running, s)
	}
	return w
}

func TestRestoreKeepsANewerReleaseUntilADeploymentSucceeds(t *testing.T) {
	for _, rollingOut := range []bool{false, true} {
		w := newerWorld(t, config(2), rollingOut)
		running := w.backends()
		w.neverBelow(2)
		if err := w.try(&state.ScaleService{Key: api, Replicas: 3}); ci.KindOf(err) != ci.Conflict {
			t.Errorf("scaling the snapshot's release: %v", err)
		}
		if d := w.deploy("crashes", config(2)); d.Phase != service.PhaseFailed || !slices.Equal(w.backends(), running) {
			t.Fatalf("after a deployment that %s, backends are %v, want %v", d.Phase, w.backends(), running)
		}
		w.deploy("three", config(2))
		w.wantServing("three three")
		w.wantNoneUnassigned()
	}
}

func TestRestoreDoesNotStartAnOlderReleaseOnAVolume(t *testing.T) {
	w := newerWorld(t, withVolume(config(1)), false)
	w.finish(&state.StartDeployment{ID: "restart", Key: api, Kind: service.KindRestart})
	w.wantServing("one")
	w.wantNoneUnassigned()
}

func TestRemovalStopsANewerRelease(t *testing.T) {
	w := newerWorld(t, config(2), false)
	w.must(&state.RemoveService{Key: api})
	if w.settle(); w.view().Service(api) != nil {
		t.Errorf("the service remains: %+v", w.view().Service(api))
	}
	w.wantNoneUnassigned()
}

func TestSnapshotsReleaseServesWhenTheNewerOnesHostIsGone(t *testing.T) {
	w := newerWorld(t, config(1), false)
	w.must(&state.RemoveNode{ID: string(w.view().Service(api).Newer()[0].Agent), Role: ci.NodeAgent})
	w.settle()
	w.wantServing("one")
}

func TestRestoreWaitsForHostsOnlyForAWhile(t *testing.T) {
	w := newWorld(t, "a", "b")
	w.deploy("one", config(1))
	snapshot, host := w.snapshot(), w.view().Service(api).Instances[0].Agent
	w.loseCluster(snapshot)
	clear(w.unassigned)
	w.reconnect(host)
	if began := w.now; w.lead() {
		t.Fatalf("the leader plans before all hosts have reported: %+v", w.view().Service(api))
	} else if w.advance(); w.now.Sub(began) > time.Minute || !w.lead() {
		t.Fatalf("the leader does not replace the instance after %s", w.now.Sub(began))
	}
}
