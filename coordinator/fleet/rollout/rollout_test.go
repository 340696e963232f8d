package rollout

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// fleet is a state with agents that take a while to run a new program.
type fleet struct {
	*statetest.Proposer
	t     *testing.T
	store *state.Store
	began time.Time

	mu    sync.Mutex
	asked map[ci.AgentID]time.Time
	most  int // that were between two programs at once
	takes time.Duration
	bad   map[ci.AgentID]error
}

func newFleet(t *testing.T, agents int) *fleet {
	f := &fleet{t: t, store: state.New(), began: time.Now(), asked: map[ci.AgentID]time.Time{}, bad: map[ci.AgentID]error{}, takes: 5 * time.Second}
	f.Proposer = &statetest.Proposer{Store: f.store, Stamp: statetest.Clock(f.now)}
	f.must(&state.InitCluster{ID: "c"})
	u := ci.Upgrade{ID: "u", Version: "v2", Program: "new", MaxParallel: 2, MaxFailures: 1}
	for i := range agents {
		id := ci.AgentID(fmt.Sprintf("a%02d", i))
		f.must(&state.RegisterAgent{Agent: ci.Agent{ID: id, Name: string(id), BootID: "b", Slots: 1}})
		u.Agents = append(u.Agents, ci.AgentUpgrade{ID: id, Name: string(id)})
	}
	f.must(&state.StartUpgrade{Upgrade: u})
	return f
}

func (f *fleet) now() ci.ClusterTime { return ci.ClusterTime(time.Since(f.began)) }

func (f *fleet) must(op state.Op) {
	f.t.Helper()
	if _, err := f.Propose(f.t.Context(), state.Command{Op: op}); err != nil {
		f.t.Fatal(err)
	}
}

// ask is an agent: away while it changes programs.
func (f *fleet) ask(_ context.Context, agent ci.AgentID, _, program string) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.bad[agent]; err != nil {
		return "old", err
	}
	if _, ok := f.asked[agent]; !ok {
		f.asked[agent] = time.Now()
		busy := 0
		for _, at := range f.asked {
			if time.Since(at) < f.takes {
				busy++
			}
		}
		f.most = max(f.most, busy)
		return "old", nil
	}
	if time.Since(f.asked[agent]) < f.takes {
		return "", ci.Errorf(ci.Unavailable, "it restarts")
	}
	return program, nil
}

// lead leads until the upgrade has an end, with another leader every few seconds.
func (f *fleet) lead() *ci.Upgrade {
	f.t.Helper()
	for range 200 {
		ctx, cancel := context.WithTimeout(f.t.Context(), 3500*time.Millisecond)
		tasks := lifecycle.NewTasks(ctx)
		l := New(Deps{Store: f.store, Proposer: f, Now: f.now, Ask: f.ask, Log: slog.New(slog.DiscardHandler)})
		tasks.Go("lead", func(ctx context.Context) { _ = l.Run(ctx) })
		if err := tasks.Wait(); err != nil {
			f.t.Fatal(err)
		}
		_ = tasks.Stop()
		cancel()
		if u := f.store.View().Upgrade(); u.State != ci.UpgradeRunning && u.Count(ci.AgentUpgrading) == 0 {
			return u
		}
	}
	f.t.Fatalf("the upgrade has no end: %+v", f.store.View().Upgrade())
	return nil
}

// TestEveryAgentHasItsTurn: all come through, never more at once than allowed, though
// the leader changes again and again. One that was told to stop is left to that.
func TestEveryAgentHasItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 9)
		f.must(&state.AgentSilent{ID: "a04"})
		f.must(&state.DrainAgent{ID: "a06", Stop: true})
		u := f.lead()
		if u.State != ci.UpgradeDone || u.Count(ci.AgentUpgraded) != 7 || u.Agents[4].State != ci.AgentAway || u.Agents[6].State != ci.AgentAway {
			t.Errorf("ended as %+v", u)
		}
		if f.most != 2 {
			t.Errorf("%d at once", f.most)
		}
	})
}

// TestHaltsAtAFailure: what an agent refuses, and one that does not come back, ends the
// upgrade for those whose turn has not come.
func TestHaltsAtAFailure(t *testing.T) {
	for name, tc := range map[string]struct {
		err  error
		want string
	}{
		"refuses":         {ci.Errorf(ci.Conflict, "no room"), "no room"},
		"is not heard of": {ci.Errorf(ci.Unavailable, "no line"), "did not come back within 5m"},
		"asked in vain":   {ci.Errorf(ci.Canceled, "the coordinator that has its line stops"), "did not come back within 5m"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 40)
				f.bad["a02"] = tc.err
				u := f.lead()
				failed := slices.IndexFunc(u.Agents, func(a ci.AgentUpgrade) bool { return a.State == ci.AgentFailed })
				if u.State != ci.UpgradeHalted || failed != 2 || !strings.Contains(u.Reason, tc.want) || !strings.Contains(u.Reason, "a02") {
					t.Errorf("ended as %s: %s (%d)", u.State, u.Reason, failed)
				}
				if tc.want == "no room" && u.Count(ci.AgentWaiting) < 30 {
					t.Errorf("%d agents were left alone", u.Count(ci.AgentWaiting))
				}
			})
		})
	}
}
