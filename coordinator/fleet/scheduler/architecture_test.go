package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// hostOn registers an agent with one slot, named after its architecture.
func (b *fixture) hostOn(arch string, edit func(*ci.Agent)) {
	a := ci.Agent{
		Capabilities: declaring(),
		ID:           ci.AgentID(arch), Name: arch, BootID: "b", Queues: []string{"default"}, Executors: []string{"process", "docker"}, Slots: 1,
		Tags: map[string]string{"os": "linux", "arch": arch},
	}
	if edit != nil {
		edit(&a)
	}
	b.must(&state.RegisterAgent{Agent: a})
}

func tagged(name, value string) func(*ci.Step) {
	return func(s *ci.Step) { s.Tags = map[string]string{name: value} }
}

func TestArchitectureDoesNotFollowFreeSlots(t *testing.T) {
	t.Parallel()
	container := func(s *ci.Step) {
		s.Executor = ci.ExecutorDocker
		s.Image = "x"
	}
	for _, c := range []struct {
		name   string
		change func(*fixture)
		step   func(*ci.Step)
		want   ci.AgentID // "" if the step waits
	}{
		{name: "the x86 host is busy"},
		{name: "the x86 host drains", change: func(b *fixture) { b.must(&state.DrainAgent{ID: "amd64"}) }},
		{name: "the x86 host is silent", change: func(b *fixture) { b.must(&state.AgentSilent{ID: "amd64"}) }},
		{name: "the x86 host has lost its engine", step: container, change: func(b *fixture) {
			b.hostOn("amd64", func(a *ci.Agent) {
				a.Executors = []string{"process"}
				a.Tags[ci.TagDockerEngine] = "connection refused"
			})
		}},
		{name: "the x86 host never runs containers", step: container, want: "arm64", change: func(b *fixture) {
			b.hostOn("amd64", func(a *ci.Agent) { a.Executors = []string{"process"} })
		}},
		{name: "only the Arm host has a tag", step: tagged("gpu", "yes"), want: "arm64"},
		{name: "the step asks for Arm", step: tagged("arch", "arm64"), want: "arm64"},
		{name: "any platform will do", step: tagged("arch", "any"), want: "arm64"},
		{name: "no host has the architecture", step: tagged("arch", "riscv64")},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t)
				b.hostOn("amd64", nil)
				b.hostOn("arm64", func(a *ci.Agent) { a.Tags["gpu"] = "yes" })
				b.schedule(func(*Scheduler) {
					b.single("first", "", nil)
					b.placed("first", "amd64")
					if c.change != nil {
						c.change(b)
					}
					b.single("second", "", c.step)
					b.placed("second", c.want)
				})
			})
		})
	}
}

func TestArchitectureFollowsTheFleet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.hostOn("arm64", nil)
		b.schedule(func(s *Scheduler) {
			b.single("alone", "", nil)
			b.placed("alone", "arm64")
			if got := b.last("alone").HostPlatform(); got != "linux/arm64" {
				t.Errorf("the attempt's platform is %q", got)
			}
			b.free("alone")

			b.hostOn("amd64", nil)
			b.must(&state.DrainAgent{ID: "amd64"})
			b.single("mixed", "", nil)
			b.waits(s, "mixed", ci.WaitDraining)
			why, _ := s.Why("mixed", "s")
			if !strings.Contains(why.Detail, "`tags: { arch: any }` also allows arm64") {
				t.Errorf("the reason does not explain the idle Arm host: %+v", why)
			}
			r := b.store.View().Run("mixed")
			got := Platforms(b.store.View(), r, &r.Workflow.Steps[0])
			if !slices.Equal(got, []string{"linux/amd64"}) {
				t.Errorf("results of %v would be reused", got)
			}

			b.hostOn("amd64", func(a *ci.Agent) { a.Queues = []string{"other"} })
			b.placed("mixed", "arm64")
		})
	})
}

func TestAnyArchFollowsItsFiles(t *testing.T) {
	t.Parallel()
	for mode, want := range map[string]string{ci.CacheSnapshot: "arm64", ci.CacheShared: ""} {
		t.Run(mode, func(t *testing.T) {
			caches := []ci.CacheSpec{{Path: "deps", Key: "k", Mode: mode}}
			test := ci.Step{ID: "test", Needs: []string{"install"}, Caches: caches, Tags: map[string]string{"arch": "any"}}
			installed := &ci.Attempt{Agent: "a", Fence: 1, Platform: "linux/arm64", Caches: []ci.CacheResult{{Path: "deps", Name: "n", Version: "v"}}}
			r := &ci.Run{
				Workflow: &ci.Workflow{Steps: []ci.Step{{ID: "install", Caches: caches}, test}},
				Steps:    []*ci.StepRun{{ID: "install", State: ci.StepPassed, Attempts: []*ci.Attempt{installed}}, {ID: "test"}},
			}
			got := preferredArch(r, &test, holdersOf(r, &test, &ci.Attempt{}))
			if got != want {
				t.Errorf("the step follows %q, want %q", got, want)
			}
		})
	}
}

func TestAnyArchFollowsItsInputs(t *testing.T) {
	t.Parallel()
	test := ci.Step{ID: "test", Needs: []string{"compile"}, Inputs: []ci.Input{{Step: "compile"}}, Tags: map[string]string{"arch": "any"}}
	compiled := &ci.Attempt{Agent: "a", Fence: 1, Platform: "linux/arm64"}
	r := &ci.Run{
		Workflow: &ci.Workflow{Steps: []ci.Step{{ID: "compile"}, test}},
		Steps:    []*ci.StepRun{{ID: "compile", State: ci.StepPassed, Attempts: []*ci.Attempt{compiled}}, {ID: "test"}},
	}
	got := preferredArch(r, &test, holdersOf(r, &test, &ci.Attempt{}))
	if got != "arm64" {
		t.Errorf("the step follows %q, want arm64", got)
	}
}

// BenchmarkPlaceMixed is BenchmarkPlace with every other host on Arm.
func BenchmarkPlaceMixed(b *testing.B) {
	f := &Fleet{}
	for i := range 1000 {
		h := host(fmt.Sprintf("a%04d", i), nil)
		h.arch = []string{"arm64", "amd64"}[i%2]
		h.Slots = 1 << 30
		f.hosts = append(f.hosts, h)
	}
	for b.Loop() {
		take(Need{Tenant: "t", Executor: "docker", Queue: "default"}, f)
	}
}
