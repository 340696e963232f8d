package coordinator

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	slipway "github.com/slipway-ci/slipway/client"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// oneAgent adds an agent that connects to the current leader.
func (f *testCluster) oneAgent() {
	f.t.Helper()
	f.agentAt(func() string {
		for _, s := range f.members {
			if c := s.wired(); c != nil && c.node.IsLeader() {
				return s.currentInfo().NodeAddr
			}
		}
		return "127.0.0.1:1"
	})
}

const talkLines = 250

// TestFollowThroughTheLossOfTheLeader follows a run and its log, as `slipway run
// --follow` does, while the leader, which serves both the follower and the agent,
// is lost: no line is missed or repeated.
func TestFollowThroughTheLossOfTheLeader(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newTestCluster(t, nil)
	f.oneAgent()
	lost := f.leader()
	c := f.clientAt(f.indexOf(lost))
	defer c.Close()
	res, err := c.Submit(t.Context(), &slipway.SubmitRequest{WorkflowYaml: fmt.Sprintf(`
name: talk
steps:
  - { id: talk, executor: process, timeout: 5m, run: "for i in $(seq 1 %d); do echo line $i; sleep 0.02; done" }
`, talkLines)})
	if err != nil {
		t.Fatal(err)
	}
	run := res.GetRun().GetId()
	ctx, cancel := context.WithTimeout(t.Context(), 3*testTimeout)
	defer cancel()
	firstLine := make(chan struct{})
	gotLine := sync.OnceFunc(func() { close(firstLine) })
	var lines, states []string
	var last *slipway.Run
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return c.Logs(ctx, slipway.Log{Run: run, Step: "talk", Follow: true}, func(r *slipway.LogRecord) error {
			if lines = append(lines, string(r.GetData())); len(lines) == 20 {
				gotLine()
			}
			return nil
		})
	})
	g.Go(func() (err error) {
		last, err = c.Watch(ctx, run, func(r *slipway.Run) error {
			if n := len(states); n == 0 || states[n-1] != r.GetState() {
				states = append(states, r.GetState())
			}
			return nil
		})
		return err
	})
	g.Go(func() error {
		select {
		case <-firstLine:
		case <-ctx.Done():
			return ctx.Err()
		}
		lost.kill()
		return nil
	})
	if err := g.Wait(); err != nil {
		t.Fatalf("after %d lines and states %q: %v", len(lines), states, err)
	}
	for i, line := range lines {
		if want := fmt.Sprint("line ", i+1); line != want {
			t.Fatalf("line %d is %q", i+1, line)
		}
	}
	at := last.GetSteps()[0].GetAttempts()
	if len(lines) != talkLines || last.GetState() != "passed" || len(at) != 1 {
		t.Errorf("%d lines of %d, the run is %s with %d attempts", len(lines), talkLines, last.GetState(), len(at))
	}
	if got := fmt.Sprint(states); got != "[queued running passed]" && got != "[running passed]" {
		t.Errorf("states went %s", got)
	}
}

// indexOf returns a member's index in the cluster.
func (f *testCluster) indexOf(s *testMember) int {
	for i := range f.members {
		if f.members[i] == s {
			return i
		}
	}
	return -1
}
