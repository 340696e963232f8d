package scheduler

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// index describes each waiting attempt: its lane, its position in the lane and its need.
func (t *planner) index() map[ci.AttemptID]string {
	all := map[ci.AttemptID]string{}
	for id, w := range t.waiting {
		item, queued := t.fair.Item(id)
		all[id] = fmt.Sprint(w.stepKey, w.lane.laneKey, w.lane.size, item, queued, t.fair.Ahead(id), w.need(), t.byStep[w.stepKey] == w)
	}
	return all
}

// A member that follows, leads, loses proposals and installs snapshots in any order must
// have the index that a member builds from the same state.
func TestFollowedIndexMatchesRebuiltOne(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	var compared, placements int
	for seed := range uint64(10) {
		b, random := newFixture(t), rand.New(rand.NewPCG(seed, 1))
		b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "u"}})
		watch, member := b.store.Watch(), newPlanner()
		for turn := range 150 {
			for i := range random.IntN(6) {
				b.randomChange(random, fmt.Sprintf("r%03d-%d", turn, i))
			}
			switch random.IntN(12) {
			case 0:
				var saved bytes.Buffer
				if err := b.store.Snapshot().Persist(&saved); err != nil {
					t.Fatal(err)
				}
				if err := b.store.Restore(&saved); err != nil {
					t.Fatal(err)
				}
			case 1, 2, 3:
				changes, v := watch.Changed(), b.store.View()
				member.lead(v, slog.New(slog.DiscardHandler), nil)
				member.sync(v, changes)
				member.enqueueReady(b.now())
				placed, _ := member.pass(v, b.now())
				for _, op := range placed {
					if random.IntN(4) == 0 {
						member.resync(v, op.Run) // the proposal was lost
						continue
					}
					b.must(op)
					placements++
				}
				member.resign()
			}
			changes, v, rebuilt := watch.Changed(), b.store.View(), newPlanner()
			if turn%7 == 0 { // as after a step of the clock
				changes = state.Changes{All: true}
			}
			member.follow(v, changes)
			rebuilt.follow(v, state.Changes{All: true})
			if got, want := member.index(), rebuilt.index(); !maps.Equal(got, want) || len(member.lanes) != len(rebuilt.lanes) {
				t.Fatalf("seed %d, turn %d: the index is\n%v\nbut a rebuilt one is\n%v", seed, turn, got, want)
			}
			compared += len(rebuilt.waiting)
		}
		watch.Close()
	}
	if compared == 0 || placements == 0 {
		t.Errorf("the histories are too simple: %d waiting attempts and %d placements", compared, placements)
	}
}

func TestIndexSurvivesAChangeOfEverything(t *testing.T) {
	t.Parallel()
	b, member := newFixture(t), newPlanner()
	b.run("r", 2, 0)
	member.follow(b.store.View(), state.Changes{All: true})
	indexed := member.waiting["r-1"]
	b.agent("a", 1)
	b.must(assignment(b.store.View(), member.waiting["r-0"], b.store.View().Agent("a"), ci.Resources{}))
	member.follow(b.store.View(), state.Changes{All: true})
	if indexed == nil || member.waiting["r-1"] != indexed || len(member.waiting) != 1 {
		t.Errorf("the index has %v; want only r-1, as it was", member.index())
	}
}

func TestNewLeaderUsesItsIndexAndPrefersReachableAgents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.agent("a", 4) // the freer agent would be chosen otherwise
		b.agent("b", 1)
		s := New(Deps{
			Store: b.store, Proposer: b, Now: b.now, Log: slog.New(slog.DiscardHandler),
			Reachable: func(id ci.AgentID) bool { return id == "b" },
		})
		tasks := lifecycle.NewTasks(t.Context())
		start := func(run func(context.Context) error) {
			tasks.Go("scheduler", func(ctx context.Context) {
				if err := run(ctx); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		start(s.Follow)
		b.run("r", 6, 0)
		time.Sleep(followInterval)
		synctest.Wait()
		if _, explains := s.Why("r", "s5"); explains || b.assigned("r") > 0 {
			t.Error("a follower explains or places steps")
		}
		indexed := s.planner.waiting["r-5"]
		start(s.Run)
		if indexed == nil || s.planner.waiting["r-5"] != indexed {
			t.Error("the leader did not take over the follower's index")
		}
		if first := b.store.View().Run("r").Steps[0].Last().Agent; first != "b" || b.assigned("r") != 5 {
			t.Errorf("the first step went to %q and %d were placed; want b and 5", first, b.assigned("r"))
		}
		if why, _ := s.Why("r", "s5"); why.Code != ci.WaitAgentsFull {
			t.Errorf("the last step waits because of %q", why.Code)
		}
		if err := tasks.Stop(); err != nil {
			t.Error(err)
		}
	})
}
