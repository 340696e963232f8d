package dispatch

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// leaderTerm is a leader's dispatch service over a store, with the clock of one term.
type leaderTerm struct {
	log     *log
	service *Service
}

// begin starts a leader whose cluster time continues from the previous leader's.
func begin(t *testing.T, store *state.Store, suspect time.Duration) *leaderTerm {
	l := newLog(store)
	r := &leaderTerm{log: l, service: New(Config{
		Store: store, Proposer: l, Now: l.now, SuspectAfter: suspect, Log: slog.New(slog.DiscardHandler),
		Verify: func(ctx context.Context) error {
			_, err := l.Propose(ctx, state.Command{Actor: ci.System, Op: &state.Tick{}})
			return err
		},
	})}
	r.service.BeginTerm()
	return r
}

// beat acknowledges a heartbeat of agent n1.
func (r *leaderTerm) beat(t *testing.T) {
	t.Helper()
	known, err := r.service.commitHeartbeats(t.Context(), []*heartbeat{{agent: "n1", req: &pb.HeartbeatRequest{Incarnation: 1}}})
	if err != nil || !known[0] {
		t.Fatalf("heartbeat: %v, %v", known, err)
	}
}

// lost runs liveness checks until the engine would declare n1's attempts lost.
func (r *leaderTerm) lost(lostAfter time.Duration) time.Time {
	for {
		time.Sleep(r.service.checkInterval())
		r.service.tryPropose(context.Background(), r.service.livenessOps(time.Now()))
		a := r.log.Store.View().Agent("n1")
		if a.State == ci.AgentSilent && max(a.Seen, r.service.Heard("n1")).Add(lostAfter) <= r.log.now() {
			return time.Now()
		}
	}
}

// A step with on_disconnect: stop has stopped before it is declared lost. This holds for any checkpoint
// timing and leader change, even with the minimum lost_after.
func TestFencingHoldsForTheLeastLostAfter(t *testing.T) {
	t.Parallel()
	for _, f := range []ci.Fencing{
		{SelfFence: 4 * time.Second, Grace: time.Second},
		{SelfFence: 2 * time.Second, Grace: 500 * time.Millisecond},
		{},
	} {
		f = f.WithDefaults()
		least := f.Least() + time.Millisecond
		for after := 5 * time.Second; after < 17*time.Second; after += 1100 * time.Millisecond {
			for _, changes := range []int{0, 1, 2} {
				t.Run(fmt.Sprint(f.SelfFence, after, changes), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { fencingHolds(t, f, least, after, changes) })
				})
			}
		}
	}
}

// fencingHolds acknowledges heartbeats for a while, then disconnects the agent and changes the leader the
// given number of times.
func fencingHolds(t *testing.T, f ci.Fencing, lostAfter, after time.Duration, changes int) {
	const suspect, between = time.Second, 400 * time.Millisecond
	store := state.New()
	r := begin(t, store, suspect)
	if _, err := r.log.Propose(t.Context(), state.Command{Actor: ci.System, Op: &state.RegisterAgent{Agent: ci.Agent{ID: "n1", Name: "n1", BootID: "b", Slots: 1}}}); err != nil {
		t.Fatal(err)
	}
	var acked time.Time
	for start := time.Now(); time.Since(start) < after; {
		acked = time.Now() // the agent's timer starts when it sends
		time.Sleep(10 * time.Millisecond)
		r.beat(t)
		time.Sleep(between)
		r.service.tryPropose(t.Context(), r.service.livenessOps(time.Now()))
	}
	for range changes {
		time.Sleep(700 * time.Millisecond) // an election
		r = begin(t, store, suspect)
	}
	lost := r.lost(lostAfter).Sub(acked)
	if fenced := (f.SelfFence + f.Grace) * 101 / 100; lost <= fenced {
		t.Errorf("called lost %s after the last heartbeat that was acknowledged; the agent is done only after %s", lost, fenced)
	}
	// Allow for the age of the last checkpoint, the new leader's grace period, the election and a heartbeat
	// in flight.
	limit := lostAfter + 2*time.Second
	if changes > 0 {
		limit = max(lostAfter+r.service.cfg.Checkpoint, minGrace) + time.Duration(2+changes)*time.Second
	}
	if lost > limit {
		t.Errorf("called lost only %s after the last heartbeat, more than %s", lost, limit)
	}
}

// Time during which the leader's process was frozen does not count as an agent's silence.
func TestFrozenLeaderBlamesNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := state.New()
		r := begin(t, store, time.Second)
		if _, err := r.log.Propose(t.Context(), state.Command{Actor: ci.System, Op: &state.RegisterAgent{Agent: ci.Agent{ID: "n1", Name: "n1", BootID: "b", Slots: 1}}}); err != nil {
			t.Fatal(err)
		}
		r.beat(t)
		time.Sleep(r.service.checkInterval())
		r.service.tryPropose(t.Context(), r.service.livenessOps(time.Now()))
		time.Sleep(5 * time.Minute) // the process is frozen
		if lastSeen := r.service.Heard("n1"); r.log.now().Sub(lastSeen) > time.Second {
			t.Errorf("the agent is blamed for %s", r.log.now().Sub(lastSeen))
		}
		if ops := r.service.livenessOps(time.Now()); len(ops) != 0 {
			t.Errorf("judged at once: %+v", ops[0])
		}
		awake := time.Now()
		if took := r.lost(8 * time.Second).Sub(awake); took < 7*time.Second || took > 9*time.Second {
			t.Errorf("called lost %s after the leader woke up", took)
		}
	})
}
