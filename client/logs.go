package client

import (
	"context"
	"strconv"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// pageRecords is how many records of a log one call asks for.
const pageRecords = 5000

// Log selects a log and how to read it.
type Log struct {
	Run, Step string
	Attempt   int32 // number; 0 is the latest
	// Cursor names the record to resume after; empty is the beginning. It is one that Page received, or the number n
	// for the n-th record.
	Cursor string
	Tail   int32 // with an empty Cursor: begin this many lines before the end
	Follow bool  // keep reading until the log ends
	// ReuseRecord lets Logs overwrite a record, including its data, once emit has returned. That is faster for a long log.
	ReuseRecord bool
	// Page, if set, is called after each page with the cursor to resume from.
	Page func(cursor string) error
	// Retried, unless nil, makes Logs continue with the step's later attempts if Attempt
	// is 0. It is called with the number of each one, before that attempt's records.
	Retried func(attempt int32) error
}

// Logs calls emit with each record of an attempt's log, once and in order. With Follow, it retries unavailable
// members until ctx ends; see [Patiently].
//
// While the object store is unavailable, records that a running step's agent no longer holds are skipped, and a
// record on the system stream reports the gap. Logs then reads to the end and returns a ci.Unavailable error.
func (c *Client) Logs(ctx context.Context, l Log, emit func(*LogRecord) error) error {
	if _, ok := ctx.Value(retryForeverKey{}).(func(error)); l.Follow && !ok {
		ctx = Patiently(ctx, nil)
	}
	req := &pb.ReadLogRequest{Run: l.Run, Step: l.Step, Attempt: l.Attempt, Cursor: l.Cursor, Tail: l.Tail, Limit: pageRecords, AcceptChunk: true}
	if l.Follow {
		req.WaitSeconds = pollSeconds
		c.learn(ctx)
	}
	chunks := chunkReader{reuse: l.ReuseRecord}
	defer chunks.close()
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
		err = chunks.each(res.GetChunk(), emit)
		if err != nil {
			return err
		}
		if l.Page != nil {
			if err := l.Page(res.GetCursor()); err != nil {
				return err
			}
		}
		missing += res.GetMissing()
		hasRecords := len(res.GetRecords()) > 0 || res.GetChunk() != nil
		if res.GetEnd() || !l.Follow && !hasRecords {
			return missingLinesError(missing)
		}
		if hasRecords || retried || !cursorBefore(res.GetCursor(), req.GetCursor()) {
			req.Cursor = res.GetCursor()
			if l.Retried == nil || !namesAttempt(req.GetCursor()) {
				req.Attempt = res.GetAttempt()
			}
		}
	}
}

// namesAttempt reports whether a cursor has the leading zeros that name its attempt.
// A read that names its attempt in the request may get a cursor without them.
func namesAttempt(cursor string) bool { return len(cursor) > 1 && cursor[0] == '0' }

// missingLinesError returns the error for a log with missing lines, or nil if there are none.
func missingLinesError(missing float64) error {
	if missing == 0 {
		return nil
	}
	return ci.Errorf(ci.Unavailable, "%.0f lines of the log are missing because the object store was unavailable: read the log again once the store is back", missing)
}

// cursorBefore reports whether cursor a precedes b. A lagging member must not rewind the cursor and duplicate lines.
func cursorBefore(a, b string) bool {
	x, _ := strconv.ParseInt(a, 10, 64)
	y, _ := strconv.ParseInt(b, 10, 64)
	return x < y
}
