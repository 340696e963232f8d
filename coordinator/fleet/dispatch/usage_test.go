package dispatch

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestUsageIsCommittedOnceAMinute(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.registered("n1")
	run, id := b.run()
	b.assign(run, id, "n1")
	b.do(&state.AcceptAttempt{Run: run, Step: "build", Attempt: id, Fence: 1, Agent: "n1"})
	agent := *b.store.View().Agent("n1")
	start := b.attempt(run, id).AssignedAt
	s := New(Config{Store: b.store, Log: b.service.cfg.Log})

	for elapsed := 3 * time.Second; elapsed <= 10*time.Minute+10*time.Second; elapsed += 3 * time.Second {
		now := start.Add(elapsed)
		sent := wire.ProgressMessage(&wire.Progress{Attempt: id, Fence: 1, State: ci.AttemptRunning, Usage: ci.Usage{CPU: elapsed}})
		items := s.newProgress(b.store.View(), &agent, []*pb.AttemptProgress{sent}, now)
		if len(items) > 0 {
			b.do(&state.Progress{Items: items})
		}
		if s.checkpointDue(&agent, now) {
			agent.Seen = now
		}
		recorded := b.attempt(run, id).Usage.CPU
		if recorded == 0 || elapsed-recorded > usageInterval+s.cfg.Checkpoint {
			t.Fatalf("after %s, the state has the usage of %s", elapsed, recorded)
		}
	}
	commits := b.log.Count("attempt.progress")
	if commits != 11 {
		t.Errorf("%d commits, want the first figure and one for each of ten minutes", commits)
	}
}
