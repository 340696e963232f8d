package client

import (
	"context"
	"strconv"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// pageRecords is how many records of a log one call asks for.
const pageRecords = 5000

// Log says which log is read, and how.
type Log struct {
	Run, Step string
	Attempt   int32 // number; 0 is the latest
	// Cursor is behind which record to begin; empty is the beginning. It is one that
	// Page received, or the number n for the n-th record.
	Cursor string
	Tail   int32 // with an empty Cursor: begin this many lines before the end
	Follow bool  // go on until the log is over
	// Page, unless nil, is called behind each piece of the log with the cursor to go
	// on from.
	Page func(cursor string) error
	// Retried, unless nil, makes Logs continue with the step's later attempts if Attempt
	// is 0. It is called with the number of each one, before that attempt's records.
	Retried func(attempt int32) error
}

// Logs hands every record of an attempt's log to emit, once and in order. With
// Follow it waits for members that are away for as long as ctx lasts; see
// [Patiently]. What the agent of a running step has no more is left out while the store
// is away, and a record of the stream system says so: Logs goes on to the end, and then
// its error is of kind unavailable.
func (c *Client) Logs(ctx context.Context, l Log, emit func(*LogRecord) error) error {
	if _, ok := ctx.Value(patientKey{}).(func(error)); l.Follow && !ok {
		ctx = Patiently(ctx, nil)
	}
	req := &pb.ReadLogRequest{Run: l.Run, Step: l.Step, Attempt: l.Attempt, Cursor: l.Cursor, Tail: l.Tail, Limit: pageRecords}
	if l.Follow {
		req.WaitSeconds = pollSeconds
		c.learn(ctx)
	}
	missing := 0.0
	var attempt int32 // of the previous response
	for {
		res, err := c.runs.ReadLog(ctx, req)
		if err != nil {
			return err
		}
		retried := attempt != 0 && res.GetAttempt() > attempt
		if retried && l.Retried != nil {
			err = l.Retried(res.GetAttempt())
			if err != nil {
				return err
			}
		}
		attempt = max(attempt, res.GetAttempt())
		for _, r := range res.GetRecords() {
			if err := emit(r); err != nil {
				return err
			}
		}
		if l.Page != nil {
			if err := l.Page(res.GetCursor()); err != nil {
				return err
			}
		}
		missing += res.GetMissing()
		if res.GetEnd() || !l.Follow && len(res.GetRecords()) == 0 {
			return whole(missing)
		}
		if len(res.GetRecords()) > 0 || retried || !behind(res.GetCursor(), req.GetCursor()) {
			req.Cursor = res.GetCursor()
			if l.Retried == nil || !namesAttempt(req.GetCursor()) {
				req.Attempt = res.GetAttempt()
			}
		}
	}
}

// namesAttempt reports whether a cursor has the leading zeros that name its attempt.
// The cursors of older coordinators have none.
func namesAttempt(cursor string) bool { return len(cursor) > 1 && cursor[0] == '0' }

// whole is the error of a log that was read to its end without so many lines.
func whole(missing float64) error {
	if missing == 0 {
		return nil
	}
	return ci.Errorf(ci.Unavailable, "%.0f lines of the log are missing because the object store was unavailable: read the log again once the store is back", missing)
}

// behind reports whether a cursor is before another: a member that knows less than
// the one before must not make lines come twice.
func behind(a, b string) bool {
	x, _ := strconv.ParseInt(a, 10, 64)
	y, _ := strconv.ParseInt(b, 10, 64)
	return x < y
}
