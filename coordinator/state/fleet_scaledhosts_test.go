package state

import (
	"bytes"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const scaledKey = "default/g"

func scaledGroup(driver scale.Driver, singleUse bool) *PutScaleGroup {
	return &PutScaleGroup{Pool: ci.DefaultPool, Group: "g", Spec: scale.Spec{
		Driver: driver, Max: 2, Idle: time.Minute, JoinTimeout: time.Hour, SingleUse: singleUse,
		Shape: scale.Shape{Slots: 1, Queues: []string{"default"}, Tags: map[string]string{"size": "s"}},
	}}
}

func changeHosts(changes ...scale.Change) *ChangeScaledHosts {
	return &ChangeScaledHosts{Group: scaledKey, Changes: changes}
}

// scaledHostOps starts the host h, whose agent is "scaled".
func scaledHostOps(singleUse bool) []Op {
	return []Op{
		scaledGroup(scale.Driver{Command: "c"}, singleUse),
		changeHosts(
			scale.Change{Action: scale.Request, Host: "h", Reason: "r"},
			scale.Change{Action: scale.BeginStart, Host: "h", From: scale.Starting, Token: "first", TokenHash: "first"},
			scale.Change{Action: scale.BeginStart, Host: "h", From: scale.Starting, Token: "second", TokenHash: "second"},
		),
		&AdmitNode{Node: ci.Node{ID: "scaled", Role: ci.NodeAgent, Key: "k"}, Hash: "first"},
		&RegisterAgent{Agent: agentOf("scaled", 8)},
	}
}

func stopHost(from scale.State) *ChangeScaledHosts {
	return changeHosts(scale.Change{Action: scale.Stop, Host: "h", From: from, Reason: "r", Failed: true})
}

func scalingOps() []Op {
	return append(scaledHostOps(false),
		&SampleScaleGroup{Group: scaledKey, Sample: scale.Sample{Hosts: 1, Running: 2, Waiting: 3}},
		&ReportScaleDriver{Group: scaledKey, Error: "e"},
		stopHost(scale.Ready),
		&RemoveScaleGroup{Group: scaledKey, Abandon: true},
	)
}

func refreshOps() []Op {
	return []Op{
		scaledGroup(scale.Driver{Command: "c"}, false),
		&ReportUnfitHosts{Group: scaledKey, Problem: "p"},
		&RefreshScaleGroups{Pool: ci.DefaultPool, Group: "g"},
	}
}

func TestOnlyADisconnectedHostWithoutDataIsLost(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		level          int
		silent, volume bool
		want           scale.State
	}{
		"silent":             {level: 7, silent: true, want: scale.Stopping},
		"connected":          {level: 7, want: scale.Draining},
		"with a volume":      {level: 7, silent: true, volume: true, want: scale.Draining},
		"at the older level": {level: 6, silent: true, want: scale.Draining},
	} {
		t.Run(name, func(t *testing.T) {
			w := scaledWorld(t, false)
			w.must(&RaiseLevel{Level: c.level})
			w.must(w.assignment("r", "scaled"))
			if c.volume {
				w.deploy("d", service.Config{})
				volume := service.Volume{ID: "v", Key: apiKey, Name: "data", Tenant: "shop", Agent: "scaled"}
				w.must(&ReconcileService{Key: apiKey, Version: w.s.View().Service(apiKey).Version, Volumes: []service.Volume{volume}})
			}
			if c.silent {
				w.must(&AgentSilent{ID: "scaled"})
			}
			w.must(changeHosts(
				scale.Change{Action: scale.Drain, Host: "h", From: scale.Ready},
				scale.Change{Action: scale.Lose, Host: "h", From: scale.Draining},
			))
			got := ScalingOf(w.s.View()).Host("h").State
			if got != c.want {
				t.Errorf("the host is %s, want %s", got, c.want)
			}
		})
	}
}

func scaledWorld(t *testing.T, singleUse bool) *world {
	w := hostingWorld(t)
	for _, op := range scaledHostOps(singleUse) {
		w.must(op)
	}
	return w
}

func (w *world) assignment(run ci.RunID, agent ci.AgentID) *AssignAttempt {
	w.create(run, ci.Step{ID: "s"})
	return &AssignAttempt{Run: run, Step: "s", Attempt: w.queue(run, "s"), Agent: agent}
}

func TestAScaledHostWithWorkDoesNotStop(t *testing.T) {
	t.Parallel()
	for occupant, occupy := range map[string]func(*world){
		"a step": func(w *world) { w.must(w.assignment("r", "scaled")) },
		"a service": func(w *world) {
			w.deploy("d", service.Config{Replicas: 1}, service.Instance{ID: "i", Deployment: 1, Agent: "scaled", Want: service.WantRun})
		},
		"a volume": func(w *world) {
			w.deploy("d", service.Config{})
			volume := service.Volume{ID: "v", Key: apiKey, Name: "data", Tenant: "shop", Agent: "scaled"}
			w.must(&ReconcileService{Key: apiKey, Version: w.s.View().Service(apiKey).Version, Volumes: []service.Volume{volume}})
		},
	} {
		t.Run(occupant, func(t *testing.T) {
			w := scaledWorld(t, false)
			occupy(w)
			w.must(stopHost(scale.Ready))
			w.must(&RemoveScaleGroup{Group: scaledKey, Abandon: true})
			w.must(changeHosts(scale.Change{Action: scale.Drain, Host: "h", From: scale.Ready}))
			w.must(stopHost(scale.Draining))
			s := ScalingOf(w.s.View())
			if h := s.Host("h"); h.State != scale.Draining || s.Occupant(h) != occupant {
				t.Errorf("the host is %s, and has %q", h.State, s.Occupant(h))
			}
		})
	}
}

func TestAScaledHostHasOneIdentityUntilItStops(t *testing.T) {
	t.Parallel()
	w := scaledWorld(t, false)
	for _, hash := range []string{"first", "second"} {
		w.fails(&AdmitNode{Node: ci.Node{ID: "twin", Role: ci.NodeAgent, Key: "other"}, Hash: hash}, ci.Forbidden)
	}
	if a := w.s.View().Agent("scaled"); a.Name != "h" || a.Slots != 1 || a.Tags["size"] != "s" || !a.Temporary {
		t.Errorf("the agent lacks its group's shape: %+v", a)
	}
	w.must(stopHost(scale.Ready))
	w.fails(&RegisterAgent{Agent: agentOf("scaled", 1)}, ci.Forbidden)

	w.must(changeHosts(scale.Change{Action: scale.Request, Host: "h2"}, scale.Change{Action: scale.Request, Host: "h3"}))
	if n := len(ScalingOf(w.s.View()).Hosts(scaledKey)); n != 2 {
		t.Errorf("a group with a maximum of 2 has %d hosts", n)
	}

	later := w.stamp()
	later.Cluster = later.Cluster.Add(leftLife + time.Hour)
	w.s.Apply(w.s.View().Index()+1, Entry{Stamp: later, Commands: []Command{{Op: &Tick{}}}})
	if w.s.View().Node("scaled") != nil {
		t.Error("the records of stopped hosts accumulate")
	}
}

func TestASingleUseHostTakesNoSecondStep(t *testing.T) {
	t.Parallel()
	w := scaledWorld(t, true)
	var unused bytes.Buffer
	if err := w.s.Snapshot().Persist(&unused); err != nil {
		t.Fatal(err)
	}
	first := w.assignment("r1", "scaled")
	w.must(first)
	w.must(&LoseAttempt{Run: "r1", Step: "s", Attempt: first.Attempt, Fence: w.s.View().Fence(), Reason: ci.ReasonAgentLost})
	second := w.assignment("r2", "scaled")
	for _, op := range []Op{&ResumeAgent{ID: "scaled"}, &LeaveAgent{ID: "scaled", Incarnation: 1}, &RegisterAgent{Agent: agentOf("scaled", 8), Started: true}} {
		w.must(op)
		if w.try(second) == nil {
			t.Fatalf("the host takes a second step after %s", op.Name())
		}
	}
	w.fails(scaledGroup(scale.Driver{Command: "c"}, false), ci.Conflict)

	// A new cluster knows only the snapshot.
	rebased, _, err := newWorld(t).s.View().Rebase(&unused, ci.System, w.stamp())
	if err != nil {
		t.Fatal(err)
	}
	var saved bytes.Buffer
	if err := rebased.Persist(&saved); err != nil {
		t.Fatal(err)
	}
	restored := New()
	if err := restored.Restore(&saved); err != nil {
		t.Fatal(err)
	}
	if v := restored.View(); ScalingOf(v).Bars(v.Agent("scaled")) == "" {
		t.Error("the host takes a second step after a restore")
	}
}

func TestOnlyTheFirstAgentOfASingleUseInstanceTakesAStep(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	group := scaledGroup(scale.Driver{ASG: "a"}, true)
	w.refused(group, ci.Conflict, "agent a1 is in none")
	w.must(&RemoveNode{ID: "a1", Role: ci.NodeAgent})
	w.must(group)
	for id, instance := range map[ci.AgentID]string{"first": "i-1", "second": "i-1", "unknown": "i-2", "untagged": ""} {
		a := agentOf(id, 1)
		a.Tags = map[string]string{scale.TagInstance: instance}
		w.must(&RegisterAgent{Agent: a})
	}
	early := w.assignment("early", "first")
	w.fails(early, ci.Conflict)
	w.must(changeHosts(scale.Change{Action: scale.Attach, Host: "h", Machine: "i-1"}))
	for _, id := range []ci.AgentID{"second", "unknown", "untagged"} {
		w.fails(w.assignment(ci.RunID(id), id), ci.Conflict)
	}
	w.must(early)
}
