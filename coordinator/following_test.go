package coordinator

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	slipway "github.com/slipway-ci/slipway/client"
)

// agent adds an agent that calls the leader, whichever that is.
func (f *trio) oneAgent() {
	f.t.Helper()
	f.agentAt(func() string {
		for _, s := range f.seats {
			if c := s.wired(); c != nil && c.node.IsLeader() {
				return s.known().NodeAddr
			}
		}
		return "127.0.0.1:1"
	})
}

const talkLines = 250

// TestFollowThroughTheLossOfTheLeader follows a run and its log, as `slipway run
// --follow` does, while the leader, which serves both the follower and the agent,
// is lost: no line is missed or repeated.
//
//test:suite integration
func TestFollowThroughTheLossOfTheLeader(t *testing.T) {
	t.Parallel()
	f := newTrio(t, nil)
	f.oneAgent()
	lost := f.leader()
	c := f.to(f.place(lost))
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
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	begun := make(chan struct{})
	heard := sync.OnceFunc(func() { close(begun) })
	var lines, states []string
	var last *slipway.Run
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return c.Logs(ctx, slipway.Log{Run: run, Step: "talk", Follow: true}, func(r *slipway.LogRecord) error {
			if lines = append(lines, string(r.GetData())); len(lines) == 20 {
				heard()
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
		case <-begun:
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

// place is where a seat stands.
func (f *trio) place(s *seat) int {
	for i := range f.seats {
		if f.seats[i] == s {
			return i
		}
	}
	return -1
}
