package scheduler

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A planner that skips passes and searches only improved hosts must place exactly what a
// planner does that reads the whole fleet for every pass.
//
//test:norace // slow, and without goroutines
func TestIncrementalPassesMatchFullOnes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	var placements, keeps int
	for seed := range uint64(20) {
		b, random := newFixture(t), rand.New(rand.NewPCG(seed, 0))
		b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "u"}})
		watch := b.store.Watch()
		fast, full := newPlanner(), newPlanner()
		var now ci.ClusterTime
		for turn := range 300 {
			for i := range random.IntN(3) {
				b.randomChange(random, fmt.Sprintf("r%03d-%d", turn, i))
			}
			now = now.Add(time.Duration(2+random.IntN(8)) * time.Second)
			changes, v := watch.Changed(), b.store.View()
			var placed [2][]*state.AssignAttempt
			for i, term := range []*planner{fast, full} {
				term.session, term.log = func(ci.AgentID) uint64 { return 1 }, slog.New(slog.DiscardHandler)
				if term.sync(v, changes); term == full {
					term.fleet, term.settled = NewFleet(v, now), false
					for _, l := range term.lanes {
						l.blocked = false
					}
				}
				term.enqueueReady(now)
				placed[i], _ = term.pass(v, now)
			}
			if !reflect.DeepEqual(placed[0], placed[1]) {
				t.Fatalf("seed %d, turn %d: placed %v, but a full pass places %v", seed, turn, placed[0], placed[1])
			}
			for _, op := range placed[0] {
				if random.IntN(10) > 0 {
					b.must(op)
					continue
				}
				fast.resync(v, op.Run) // the proposal was lost
				full.resync(v, op.Run)
			}
			placements, keeps = placements+len(placed[0]), keeps+len(fast.reservations)
		}
		watch.Close()
		if !slices.Equal(slices.Sorted(maps.Keys(fast.waiting)), slices.Sorted(maps.Keys(full.waiting))) {
			t.Errorf("seed %d: different attempts wait at the end", seed)
		}
	}
	if placements == 0 || keeps == 0 {
		t.Errorf("the histories are too simple: %d placements and %d reserved agents", placements, keeps)
	}
}

// randomChange applies one change that may matter to the scheduler. The state may refuse it.
func (b *fixture) randomChange(random *rand.Rand, run string) {
	try := func(op state.Op) { _, _ = b.Propose(b.t.Context(), state.Command{Actor: ci.System, Op: op}) }
	v := b.store.View()
	agent, tenant := ci.AgentID(fmt.Sprint("a", random.IntN(5))), []ci.TenantID{"t", "u"}[random.IntN(2)]
	tags := map[string]string{"os": []string{"linux", "linux", "bsd"}[random.IntN(3)]}
	arch := []string{"amd64", "arm64", "arm64", "any"}[random.IntN(4)]
	switch n := random.IntN(20); {
	case n < 6:
		if random.IntN(3) == 0 {
			tags["arch"] = arch
		}
		step := ci.Step{ID: "s", Executor: "process", Queue: "default", Run: "x", Tags: tags, Priority: random.IntN(2)}
		if random.IntN(4) == 0 {
			exclusive([]string{"k", `${{ hash("lock") }}`}[random.IntN(2)])(&step)
		}
		hash, parts, err := state.PackWorkflow(&ci.Workflow{Version: 1, Name: "w", Steps: []ci.Step{step}})
		if err != nil {
			b.t.Fatal(err)
		}
		b.must(&parts[0])
		b.must(&state.CreateRun{Run: ci.Run{ID: ci.RunID(run), Tenant: tenant, WorkflowHash: hash, Source: ci.Source{SHA: fmt.Sprint(random.IntN(3))}}})
		b.must(&state.QueueAttempt{Run: ci.RunID(run), Step: "s", Attempt: ci.AttemptID(run), Resources: ci.Resources{MilliCPU: []int64{0, 1000, 1000, 4000}[random.IntN(4)]}})
	case n < 8:
		if held := v.AttemptsOf(agent); len(held) > 0 {
			b.reject(held[0].Run, ci.ReasonCheckout)
		}
	case n < 13:
		if held := v.AttemptsOf(agent); len(held) > 0 {
			try(&state.LoseAttempt{Run: held[0].Run, Step: "s", Attempt: held[0].Attempt, Fence: v.Run(held[0].Run).Steps[0].Last().Fence, Reason: ci.ReasonAgentLost})
		}
	case n < 15:
		tags["arch"] = arch
		try(&state.RegisterAgent{Agent: ci.Agent{
			ID: agent, Name: string(agent), BootID: "b", Queues: []string{"default"}, Executors: []string{"process"}, Tags: tags,
			Slots: 1 + random.IntN(4), Capacity: ci.Resources{MilliCPU: 4000, Memory: 8 << 30}, Capabilities: declaring(),
		}})
	case n < 16:
		try([]state.Op{&state.DrainAgent{ID: agent}, &state.AgentSilent{ID: agent}, &state.LeaveAgent{ID: agent}, &state.WithdrawAgent{ID: agent}}[random.IntN(4)])
	case n < 18:
		try(&state.ResumeAgent{ID: agent})
		try(&state.AgentHeard{ID: agent})
	case n < 19:
		try(&state.SetGrant{Tenant: tenant, Grant: ci.GrantHostAccess, Held: random.IntN(4) > 0})
	default:
		try(&state.SetLimits{Tenant: tenant, Quota: ci.Quota{MilliCPU: []int64{0, 0, 5000}[random.IntN(3)]}})
	}
}
