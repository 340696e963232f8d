package scheduler

import (
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// host returns an agent with 4 cores, 8 GiB and 4 slots.
func host(id string, edit func(*Host)) *Host {
	h := &Host{Pool: ci.Pool{Name: ci.DefaultPool, Shared: true}, Agent: &ci.Agent{
		ID: ci.AgentID(id), Name: id, State: ci.AgentReady, Queues: []string{"default"}, Slots: 4,
		Executors: []string{"docker", "process"}, Tags: map[string]string{"os": "linux"},
		Capacity: ci.Resources{MilliCPU: 4000, Memory: 8 << 30}, Capabilities: declaring(),
	}}
	h.Free, h.Slots = h.Agent.Capacity, h.Agent.Slots
	if edit != nil {
		edit(h)
	}
	return h
}

// declaring returns the capabilities of a current agent whose host provides the given ones.
func declaring(host ...ci.Capability) []ci.Capability {
	return append(ci.BaselineCapabilities(), host...)
}

// take chooses a host for a step and charges it, as a pass does. It returns nil if no host takes the step.
func take(n Need, f *Fleet) *Host {
	f.resolve(&n)
	h := f.choose(&n, f.hosts)
	if h != nil {
		f.charge(&n, h)
	}
	return h
}

// place calls take, and returns the explanation if no agent takes the step.
func place(n Need, f *Fleet) (ci.AgentID, WhyNot) {
	h := take(n, f)
	if h == nil {
		return "", f.explain(n)
	}
	return h.Agent.ID, WhyNot{}
}

func TestPlace(t *testing.T) {
	t.Parallel()
	plain := Need{Tenant: "t", Executor: "docker", Queue: "default"}
	with := func(edit func(*Need)) Need { n := plain; edit(&n); return n }
	for name, c := range map[string]struct {
		need  Need
		hosts []*Host
		agent ci.AgentID
		code  ci.WaitCode
	}{
		"empty fleet":        {plain, nil, "", ci.WaitNoAgent},
		"one":                {plain, []*Host{host("a", nil)}, "a", ""},
		"emptier wins":       {plain, []*Host{host("a", func(h *Host) { h.Slots = 1 }), host("b", nil)}, "b", ""},
		"warm wins":          {with(func(n *Need) { n.Warm = "a" }), []*Host{host("a", func(h *Host) { h.Slots = 1 }), host("b", nil)}, "a", ""},
		"avoid beats warm":   {with(func(n *Need) { n.Warm, n.Avoid = "a", []ci.AgentID{"a"} }), []*Host{host("a", nil), host("b", nil)}, "b", ""},
		"avoided but alone":  {with(func(n *Need) { n.Avoid = []ci.AgentID{"a"} }), []*Host{host("a", nil)}, "a", ""},
		"other queue":        {with(func(n *Need) { n.Queue = "mac" }), []*Host{host("a", nil)}, "", ci.WaitNoAgent},
		"no engine":          {Need{Tenant: "t", Executor: "process", Docker: true, Queue: "default"}, []*Host{host("a", func(h *Host) { h.Agent.Executors = []string{"process"} })}, "", ci.WaitNoAgent},
		"other executor":     {plain, []*Host{host("a", func(h *Host) { h.Agent.Executors = []string{"process"} })}, "", ci.WaitNoAgent},
		"tag":                {with(func(n *Need) { n.Tags = map[string]string{"os": "linux"} }), []*Host{host("a", nil)}, "a", ""},
		"missing tag":        {with(func(n *Need) { n.Tags = map[string]string{"gpu": "yes"} }), []*Host{host("a", nil)}, "", ci.WaitNoAgent},
		"other tenant":       {plain, []*Host{host("a", func(h *Host) { h.Pool = ci.Pool{Name: "p", Tenant: "u"} })}, "", ci.WaitPool},
		"no pool":            {plain, []*Host{host("a", func(h *Host) { h.Pool = ci.Pool{} })}, "", ci.WaitPool},
		"shared and owned":   {plain, []*Host{host("a", func(h *Host) { h.Pool = ci.Pool{Name: "p", Tenant: "u", Shared: true} })}, "", ci.WaitPool},
		"not theirs anyway":  {with(func(n *Need) { n.Queue = "mac" }), []*Host{host("a", func(h *Host) { h.Pool.Tenant = "u" })}, "", ci.WaitNoAgent},
		"own pool is full":   {plain, []*Host{host("a", func(h *Host) { h.Pool = ci.Pool{Name: "p", Tenant: "u"} }), host("b", func(h *Host) { h.Slots = 0 })}, "", ci.WaitAgentsFull},
		"own tenant":         {plain, []*Host{host("a", func(h *Host) { h.Pool = ci.Pool{Name: "p", Tenant: "t"} })}, "a", ""},
		"never enough":       {with(func(n *Need) { n.Resources.Memory = 64 << 30 }), []*Host{host("a", nil)}, "", ci.WaitNoAgent},
		"not enough now":     {with(func(n *Need) { n.Resources.Memory = 6 << 30 }), []*Host{host("a", func(h *Host) { h.Free.Memory = 1 << 30 })}, "", ci.WaitAgentsFull},
		"no slot":            {plain, []*Host{host("a", func(h *Host) { h.Slots = 0 })}, "", ci.WaitAgentsFull},
		"draining":           {plain, []*Host{host("a", func(h *Host) { h.Agent.State = ci.AgentDraining })}, "", ci.WaitDraining},
		"silent":             {plain, []*Host{host("a", func(h *Host) { h.Agent.State = ci.AgentSilent })}, "", ci.WaitDraining},
		"refusing":           {plain, []*Host{host("a", func(h *Host) { h.Agent.Refuses = "disk full" })}, "", ci.WaitRefused},
		"one refuses":        {plain, []*Host{host("a", func(h *Host) { h.Agent.Refuses = "disk full" }), host("b", nil)}, "b", ""},
		"gone":               {plain, []*Host{host("a", func(h *Host) { h.Agent.State = ci.AgentGone })}, "", ci.WaitNoAgent},
		"disk not measured":  {with(func(n *Need) { n.Resources.Disk = 1 << 30 }), []*Host{host("a", nil)}, "a", ""},
		"overloaded by hand": {plain, []*Host{host("a", func(h *Host) { h.Free.MilliCPU = -1 })}, "a", ""},
	} {
		agent, why := place(c.need, &Fleet{hosts: c.hosts})
		if agent != c.agent || why.Code != c.code || (agent == "" && why.Message == "") {
			t.Errorf("%s: placed on %q because of %+v, want %q %q", name, agent, why, c.agent, c.code)
		}
	}
}

func TestPlaceTakesWhatItGives(t *testing.T) {
	t.Parallel()
	f := &Fleet{hosts: []*Host{host("a", nil)}}
	n := Need{Executor: "docker", Queue: "default", Resources: ci.Resources{MilliCPU: 1500}}
	for range 2 {
		if agent, why := place(n, f); agent != "a" {
			t.Fatalf("not placed: %+v", why)
		}
	}
	if agent, why := place(n, f); agent != "" || why.Code != ci.WaitAgentsFull {
		t.Errorf("a third of 1.5 cores found room in 4: %q %+v", agent, why)
	}
}

// The wait reason names the agent and the cause.
func TestPlaceSaysWhy(t *testing.T) {
	t.Parallel()
	n := Need{Executor: "docker", Queue: "default"}
	refuses := host("a", func(h *Host) { h.Agent.Refuses = "disk 91 % full (limit 90 %)" })
	if _, why := place(n, &Fleet{hosts: []*Host{refuses}}); why.Message != "agent a refuses work: disk 91 % full (limit 90 %)" {
		t.Errorf("%+v", why)
	}
	drained := host("a", func(h *Host) {
		h.Agent.State, h.Agent.Drain = ci.AgentDraining, &ci.Drain{By: ci.Actor{Name: "ann"}, Note: "new kernel"}
	})
	if _, why := place(n, &Fleet{hosts: []*Host{drained}}); why.Detail != "agent a is draining, by ann: new kernel" {
		t.Errorf("%+v", why)
	}
}

// BenchmarkPass is a pass over a full fleet of a thousand agents for which many kinds of
// steps wait, some of which no agent could run.
func BenchmarkPass(b *testing.B) {
	store := state.New()
	var cmds []state.Command
	for i := range 1000 {
		id := fmt.Sprintf("a%04d", i)
		cmds = append(cmds, state.Command{Op: &state.RegisterAgent{Agent: ci.Agent{
			ID: ci.AgentID(id), Name: id, BootID: "b", Queues: []string{"default"}, Executors: []string{"process"}, Tags: map[string]string{"os": "linux"},
			Slots: i % 2, Capacity: ci.Resources{MilliCPU: 8000, Memory: 8 << 30}, Capabilities: declaring(),
		}}})
	}
	for i, err := range store.Apply(1, state.Entry{Commands: cmds}) {
		if err != nil {
			b.Fatal(i, err)
		}
	}
	t := newPlanner()
	t.sync(store.View(), state.Changes{All: true})
	for i := range 2000 {
		id := fmt.Sprintf("w%04d", i)
		a := &ci.Attempt{ID: ci.AttemptID(id), State: ci.AttemptQueued, Resources: ci.Resources{MilliCPU: 9000 + int64(i)}}
		t.syncRun(store.View(), ci.RunID(id), &ci.Run{
			ID: ci.RunID(id), Tenant: ci.TenantID(fmt.Sprintf("t%d", i%300)), Steps: []*ci.StepRun{{ID: "s", Attempts: []*ci.Attempt{a}}},
			Workflow: &ci.Workflow{Steps: []ci.Step{{ID: "s", Executor: "process", Queue: "default"}}},
		})
	}
	t.enqueueReady(0)
	for b.Loop() {
		t.settled = false
		if placed, _ := t.pass(store.View(), 0); len(placed) > 0 {
			b.Fatal("a place for what fits nowhere")
		}
	}
}

// BenchmarkPlace is one placement that searches a thousand hosts.
func BenchmarkPlace(b *testing.B) {
	for name, change := range map[string]func(*Host){
		"all match":     nil,
		"another queue": func(h *Host) { h.Agent.Queues = []string{"other"} },
		"draining":      func(h *Host) { h.Agent.State = ci.AgentDraining },
	} {
		b.Run(name, func(b *testing.B) {
			f := &Fleet{}
			for i := range 1000 {
				h := host(fmt.Sprintf("a%04d", i), change)
				h.Slots = 1 << 30
				f.hosts = append(f.hosts, h)
			}
			for b.Loop() {
				take(Need{Tenant: "t", Executor: "docker", Queue: "default"}, f)
			}
		})
	}
}
