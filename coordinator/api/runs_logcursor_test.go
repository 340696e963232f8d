package api

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// endAttempt ends an attempt of the step "build", which stays open for a retry.
func (b *fixture) endAttempt(run string, at *ci.Attempt, phase string, outcome ci.AttemptState) {
	b.t.Helper()
	b.do(&state.ReportAttempt{
		Run: ci.RunID(run), Step: "build", Attempt: at.ID, Fence: at.Fence, Agent: "a1", Phase: phase, Outcome: outcome, Reason: ci.ReasonExitCode,
	})
}

// logFollower passes each cursor on, and records the lines as "ATTEMPT/TEXT".
type logFollower struct {
	b     *fixture
	req   *pb.ReadLogRequest
	lines []string
}

// page reads once, and reports whether it got records and whether the log has ended.
func (f *logFollower) page() (more, end bool) {
	f.b.t.Helper()
	res, err := f.b.runs.ReadLog(f.b.t.Context(), f.req)
	if err != nil {
		f.b.t.Fatal(err)
	}
	for _, record := range res.GetRecords() {
		f.lines = append(f.lines, fmt.Sprintf("%d/%s", res.GetAttempt(), record.GetData()))
	}
	f.req.Cursor = res.GetCursor()
	return len(res.GetRecords()) > 0, res.GetEnd()
}

// drain reads what there is, and reports whether the log has ended.
func (f *logFollower) drain() bool {
	f.b.t.Helper()
	for {
		more, end := f.page()
		if end || !more {
			return end
		}
	}
}

func TestLogCursorAcrossAttempts(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit().GetId()
	follow := func(attempt int32) *logFollower {
		return &logFollower{b: b, req: &pb.ReadLogRequest{Run: run, Step: "build", Attempt: attempt, Limit: 2}}
	}
	early, slow, fast, pinned := follow(0), follow(0), follow(0), follow(2)
	early.page()
	b.endAttempt(run, b.attempt(run, "build"), state.PhaseRejected, ci.AttemptRejected)
	if fast.drain() {
		t.Error("the log ended after a rejected attempt")
	}
	second := b.attempt(run, "build")
	b.ship(run, "build", second, 3)
	slow.page()
	pinned.page()
	b.endAttempt(run, second, state.PhaseFinal, ci.AttemptFailed)
	if fast.drain() {
		t.Error("the log ended before the retry")
	}
	b.endAttempt(run, b.attempt(run, "build"), state.PhaseRejected, ci.AttemptRejected)
	fourth := b.attempt(run, "build")
	b.ship(run, "build", fourth, 4)
	b.finish(run, "build", fourth, 0)

	all := []string{"2/line 0", "2/line 1", "2/line 2", "4/line 0", "4/line 1", "4/line 2", "4/line 3"}
	for name, c := range map[string]struct {
		follower *logFollower
		want     []string
	}{
		"began before any attempt": {early, all},
		"fell behind":              {slow, all},
		"kept up":                  {fast, all},
		"pinned an attempt":        {pinned, all[:3]},
		"began at the end":         {follow(0), all[3:]},
	} {
		if !c.follower.drain() || !slices.Equal(c.follower.lines, c.want) {
			t.Errorf("a client that %s read %q, want %q and the end", name, c.follower.lines, c.want)
		}
	}
	// Released clients parse a cursor as a number, and the web UI names the attempt.
	if n, err := strconv.ParseInt(slow.req.GetCursor(), 10, 64); n != 4 || pinned.req.GetCursor() != "3" {
		t.Errorf("the last cursors are %q (%v) and %q", slow.req.GetCursor(), err, pinned.req.GetCursor())
	}
	_, err := b.runs.ReadLog(t.Context(), &pb.ReadLogRequest{Run: run, Step: "build", Attempt: 2, Cursor: slow.req.GetCursor()})
	wantErr(t, "the cursor of another attempt", err, ci.Invalid, "attempt 4")
}

func TestSearchCursorStaysInItsAttempt(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit().GetId()
	first := b.attempt(run, "build")
	b.ship(run, "build", first, 3)
	b.endAttempt(run, first, state.PhaseFinal, ci.AttemptFailed)
	req := &pb.SearchLogRequest{Run: run, Step: "build", Query: "line", Limit: 1}
	var res pb.SearchLogResponse
	b.ask("secret-ada", "LogService/SearchLog", req, &res)
	second := b.attempt(run, "build")
	b.ship(run, "build", second, 9)
	b.finish(run, "build", second, 0)
	req.Cursor = res.GetCursor()
	req.Limit = 100
	b.ask("secret-ada", "LogService/SearchLog", req, &res)
	if len(res.GetMatches()) != 2 || !res.GetDone() {
		t.Errorf("the rest of the first attempt: %v", &res)
	}
}

func TestLogAfterCancelDuringBackoff(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit().GetId()
	first := b.attempt(run, "build")
	b.ship(run, "build", first, 1)
	b.endAttempt(run, first, state.PhaseFinal, ci.AttemptFailed)
	b.do(&state.QueueAttempt{Run: ci.RunID(run), Step: "build", Attempt: "retry"})
	b.do(&state.CancelStep{Run: ci.RunID(run), Step: "build"})
	f := &logFollower{b: b, req: &pb.ReadLogRequest{Run: run, Step: "build"}}
	if !f.drain() || !slices.Equal(f.lines, []string{"1/line 0"}) {
		t.Errorf("read %q, want the first attempt's line and the end", f.lines)
	}
}
