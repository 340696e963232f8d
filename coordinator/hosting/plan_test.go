package hosting

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestRolloutKeepsEveryReplicaServing(t *testing.T) {
	w := newWorld(t, "x", "x", "x", "y")
	c := config(4)
	c.Before, c.Update.Canary, c.Update.CanaryWait = []string{"migrate"}, 1, 10*time.Minute
	w.deploy("v1", c)
	inY := count(instancesOf(w, api), func(in *service.Instance) bool { return in.Agent == "a3" })
	if inY != 2 {
		t.Errorf("%d of 4 replicas are in the second zone", inY)
	}
	w.neverBelow(4)
	w.must(w.request(api, "v2", service.Settings{Config: c}))
	w.settle()
	w.wantServing("v1 v1 v1 v1 v2")
	w.elect()
	w.now = w.now.Add(9 * time.Minute)
	w.settle()
	w.wantServing("v1 v1 v1 v1 v2")
	w.advance()
	w.settle()
	w.wantServing("v2 v2 v2 v2")
	if s := w.view().Service(api); s.Current != 2 || len(s.Instances) != 4 || w.tasks["v2"] != 1 {
		t.Errorf("after the rollout: %+v, migrations %v", s, w.tasks)
	}
}

func TestBeforeHasTheVolumesAlone(t *testing.T) {
	w := newWorld(t, "x", "y")
	c := withVolume(config(1))
	c.Before = []string{"migrate"}
	c.Update.BeforeVolumes = true
	c.Update.BeforeUser = "root"
	w.behave = func(a *service.Assignment, s service.Status) (service.Status, bool) {
		if len(a.Volumes) != 1 || (a.Config.User == "root") != a.Task {
			t.Fatalf("wrong volumes or user: %+v", a)
		}
		for _, in := range instancesOf(w, api) {
			mayRun := running(in) || in.HealthySince != 0
			if in.Agent != w.view().Volume(api, "data").Agent || (a.Task && mayRun) {
				t.Fatalf("instance %+v runs beside %+v", in, a)
			}
		}
		return s, false
	}
	w.deploy("v1", c)
	w.deploy("v2", c)
	w.deploy("badmigration", c)
	w.wantServing("v2")
	if got := fmt.Sprint(w.tasks); got != "map[badmigration:1 v1:1 v2:1]" {
		t.Errorf("migrations: %s", got)
	}
}

func instancesOf(w *world, k service.Key) (list []*service.Instance) {
	for _, in := range w.view().Service(k).Instances {
		list = append(list, &in)
	}
	return list
}

func TestFailedRolloutLeavesTheOldRelease(t *testing.T) {
	for image, want := range map[string]string{
		"missing":      "cannot prepare the release on agent a0: no such image",
		"badmigration": "the `before` command failed on agent a0: exit code 3",
		"crashes":      "keeps exiting",
		"hangs":        "did not become healthy within 1m0s",
		"huge":         "has 0 CPUs and 8192 MiB free",
	} {
		t.Run(image, func(t *testing.T) {
			w := newWorld(t, "x")
			w.deploy("v1", config(3))
			w.neverBelow(3)
			c := config(1)
			if c.Before = []string{"migrate"}; image == "huge" {
				c.Resources.Memory = 8 << 30
			}
			if d := w.deploy(image, c); d.Phase != service.PhaseFailed || !strings.Contains(d.Reason, want) {
				t.Errorf("the deployment is %s: %s; want %q", d.Phase, d.Reason, want)
			}
			if w.wantServing("v1 v1 v1"); len(w.view().Service(api).Instances) != 3 {
				t.Errorf("instances are left: %+v", w.view().Service(api))
			}
		})
	}
}

func TestStatelessInstancesLeaveDrainedAndLostHosts(t *testing.T) {
	w := newWorld(t, "x", "y", "z")
	w.deploy("v1", config(3))
	w.neverBelow(3)
	w.must(&state.DrainAgent{ID: "a0"})
	w.must(&state.AgentSilent{ID: "a1"})
	w.settle()
	on := func(id ci.AgentID) int {
		return count(instancesOf(w, api), func(in *service.Instance) bool { return in.Agent == id && in.Serves() })
	}
	if on("a0") != 0 || on("a1") != 1 {
		t.Fatalf("before the silent host is lost: %+v", w.view().Service(api))
	}
	w.advance()
	if w.settle(); on("a2") != 3 || on("a1") != 0 {
		t.Fatalf("after the silent host is lost: %+v", w.view().Service(api))
	}
}

func TestVolumeStaysOnItsHost(t *testing.T) {
	w := newWorld(t, "x", "y")
	c := withVolume(config(1))
	w.deploy("v1", c)
	host := w.view().Volume(api, "data").Agent
	w.must(&state.DrainAgent{ID: host})
	w.deploy("v2", c)
	w.deploy("crashes", c)
	w.wantServing("v2")

	w.must(&state.RemoveNode{ID: string(host), Role: ci.NodeAgent})
	w.now = w.now.Add(time.Hour)
	w.settle()
	if s := w.view().Service(api); len(s.Instances) != 0 || !strings.Contains(s.Waiting, "has left the cluster") {
		t.Fatalf("without its volume: %+v", s)
	}
	w.must(&state.ScaleService{Key: api, Replicas: 0})
	w.must(&state.DeleteVolume{Key: api, Volume: "data"})
	w.must(&state.ScaleService{Key: api, Replicas: 1})
	w.settle()
	w.wantServing("v2")
}

func TestSandboxesCallTheVerifiedRelease(t *testing.T) {
	w := newWorld(t, "x")
	verified := service.Settings{Config: config(2), Verify: &service.Verify{Workflow: "smoke"}}
	stable := func(want string) {
		t.Helper()
		if got := w.images(api, w.view().Route(api).Stable); got != want {
			t.Fatalf("sandboxes reach %q, want %q", got, want)
		}
	}
	w.finish(w.request(api, "v1", verified))
	w.must(&state.VerifyDeployment{Key: api, Number: 1, Outcome: service.VerificationPassed})
	w.finish(w.request(api, "v2", verified))
	stable("")

	caller := config(1)
	caller.Peers, caller.PeersFrom = []service.Peer{{Name: "api"}}, "beta"
	sandbox := service.Key{Environment: "sandbox", Service: "web", Sandbox: "pr-1"}
	w.check = func() {
		started := w.view().Service(sandbox) != nil && count(instancesOf(w, sandbox), running) > 0
		if started && len(w.view().Route(api).Stable) == 0 {
			t.Fatal("the sandbox started before its peer")
		}
	}
	w.finish(w.request(sandbox, "web", service.Settings{Config: caller}))
	stable("v1")
	w.check = func() {
		if len(w.view().Route(api).Stable) == 0 {
			t.Fatalf("sandboxes reach nothing: %+v", w.view().Service(api))
		}
	}
	w.must(&state.VerifyDeployment{Key: api, Number: 2, Outcome: service.VerificationPassed})
	w.settle()
	stable("v2 v2")
	w.finish(w.request(api, "v3", verified))
	w.wantServing("v3 v3")
	stable("v2")

	w.check = func() {}
	w.must(&state.RemoveService{Key: sandbox})
	if w.settle(); w.view().Service(sandbox) != nil || len(w.view().Service(api).Instances) != 2 {
		t.Errorf("after the sandbox's removal: %+v", w.view().Service(api))
	}
}

func TestFailedInstanceIsKept(t *testing.T) {
	w := newWorld(t, "x")
	w.deploy("v1", config(1))
	op := w.request(api, "hangs", service.Settings{Config: config(1)})
	op.KeepFailed = time.Hour
	w.finish(op)
	kept := func() int {
		return count(instancesOf(w, api), func(in *service.Instance) bool { return in.Want == service.WantKeep })
	}
	if w.wantServing("v1"); kept() != 1 {
		t.Fatalf("no instance is kept: %+v", w.view().Service(api))
	}
	w.advance()
	if w.settle(); kept() != 0 {
		t.Fatalf("the instance outlives its period: %+v", w.view().Service(api))
	}
}

// TestRandomHistories interleaves requests, faults, leader changes and agents' work.
//
//test:norace // slow, and without goroutines
func TestRandomHistories(t *testing.T) {
	testkit.Integration(t)
	for seed := range uint64(300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { randomHistory(t, rand.New(rand.NewPCG(seed, 1))) })
	}
}

func randomHistory(t *testing.T, random *rand.Rand) {
	w := newWorld(t, "x", "x", "y")
	stateful, scaledToZero := random.IntN(3) == 0, false
	settings := func() service.Settings {
		c := config(1 + random.IntN(4))
		c.Before, c.Resources.Memory = []string{"migrate"}, int64(random.IntN(3))<<28
		c.Update = service.Update{MaxParallel: 1 + random.IntN(2), Canary: random.IntN(2), CanaryWait: time.Second, StopFirst: random.IntN(4) == 0}
		if stateful {
			c = withVolume(c)
			c.Replicas = 1
			c.Update.BeforeVolumes = random.IntN(2) == 0
		}
		return service.Settings{Config: c}
	}
	w.finish(w.request(api, "first", settings()))
	w.check = func() {
		live := count(instancesOf(w, api), func(in *service.Instance) bool {
			mounts := state.MountsVolumes(w.view().Deployment(api, in.Deployment), in)
			return mounts && in.Holds() && (in.Want == service.WantRun || in.HealthySince != 0)
		})
		if stateful && (live > 1 || len(w.view().Volumes()) != 1) {
			t.Fatalf("the volume is used twice: %+v", w.view().Service(api))
		}
	}
	for step := range 150 {
		agent := ci.AgentID(fmt.Sprint("a", random.IntN(3)))
		switch n := random.IntN(40); n {
		case 0, 1:
			op := w.request(api, []string{fmt.Sprint("v", step), fmt.Sprint("v", step), "missing", "crashes", "hangs"}[random.IntN(5)], settings())
			op.Supersede = random.IntN(2) == 0
			_ = w.try(op) // refused during another rollout
		case 2:
			_ = w.try(&state.StartDeployment{ID: w.newID(), Key: api, Kind: service.KindRollback, Supersede: true})
		case 3:
			replicas := random.IntN(4)
			scaledToZero = w.try(&state.ScaleService{Key: api, Replicas: replicas}) == nil && replicas == 0 || scaledToZero
		case 4:
			w.must([]state.Op{&state.AgentSilent{ID: agent}, &state.DrainAgent{ID: agent}}[random.IntN(2)])
		case 5, 6:
			w.must(&state.AgentHeard{ID: agent})
			w.must(&state.ResumeAgent{ID: agent})
		case 7:
			w.elect()
		case 8:
			w.now = w.now.Add(time.Duration(random.IntN(45)) * time.Second)
		default:
			if n%2 == 0 {
				w.lead()
			} else {
				w.work(agent)
			}
		}
	}
	for _, a := range w.view().Agents() {
		w.must(&state.AgentHeard{ID: a.ID})
		w.must(&state.ResumeAgent{ID: a.ID})
	}
	for w.settle(); w.view().Service(api).Target != 0; w.settle() {
		w.advance()
	}
	v := w.view()
	s := v.Service(api)
	current := v.Deployment(api, s.Current)
	image := v.Release(current.Release).Image
	if !strings.HasPrefix(image, "v") && image != "first" {
		if !scaledToZero { // only then does a deployment succeed without a healthy instance
			t.Fatalf("the bad image %s is current", image)
		}
		return
	}
	good := count(instancesOf(w, api), func(in *service.Instance) bool { return running(in) && in.Deployment == s.Current })
	if good != s.Replicas(current) || good != len(s.Instances) {
		t.Fatalf("want %d instances of deployment %d: %+v", s.Replicas(current), s.Current, s)
	}
	for image, runs := range w.tasks {
		if strings.HasPrefix(image, "v") && runs > 1 {
			t.Fatalf("the migration of %s ran %d times", image, runs)
		}
	}
}

// BenchmarkReconcile scales one service up and down among many, on 50 hosts,
// and includes applying the decisions and the agents' reports.
func BenchmarkReconcile(b *testing.B) {
	for _, instances := range []int{500, 5000} {
		b.Run(fmt.Sprint(instances), func(b *testing.B) {
			w := newWorld(b, strings.Split(strings.Repeat("x y ", 25), " ")[:50]...)
			for i := range instances / 10 {
				name := fmt.Sprint("s", i)
				w.must(&state.CreateTenant{Tenant: ci.Tenant{ID: ci.TenantID(name)}})
				file := service.File{Service: name, Default: service.Settings{Config: config(10)}}
				w.must(&state.CreateRelease{Release: service.Release{ID: name, Tenant: ci.TenantID(name), Image: "v1", File: file}})
				w.must(&state.StartDeployment{ID: name, Key: service.Key{Environment: "beta", Service: name}, Kind: service.KindDeploy, Release: name})
			}
			w.deploy("v1", config(10))
			for replicas := 11; b.Loop(); replicas = 21 - replicas {
				w.must(&state.ScaleService{Key: api, Replicas: replicas})
				for w.lead() || w.reportOn(api) {
				}
			}
		})
	}
}

// reportOn is the agents' work on one service alone.
func (w *world) reportOn(k service.Key) (changed bool) {
	for _, in := range w.view().Service(k).Instances {
		if status := w.next(&service.Assignment{Want: in.Want}, "v1", in.Status); status != in.Status {
			changed = true
			w.must(&state.ReportHost{Agent: in.Agent, Incarnation: 1, Report: service.Report{Instances: []service.InstanceReport{{ID: in.ID, Key: k, Status: status}}}})
		}
	}
	return changed
}

// Every tag of this world resolves to the same digest.
func TestTagOfABlockedDigestStartsNothing(t *testing.T) {
	w := newWorld(t, "x")
	c := config(1)
	c.Before = []string{"migrate"}
	w.must(&state.BlockRelease{Release: w.deploy("v1", c).Release, Reason: "vulnerable"})
	w.must(w.request(api, "v2", service.Settings{Config: c}))
	w.settle()
	w.wantServing("v1")
	if s := w.view().Service(api); w.tasks["v2"] != 0 || s.Waiting != "the release is blocked" {
		t.Errorf("migrations %v, waiting for %q", w.tasks, s.Waiting)
	}
}
