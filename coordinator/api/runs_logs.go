package api

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultRecords = 1000
	maxRecords     = 10_000
	maxTail        = 1_000_000
)

// logRead is the progress of one ReadLog call.
type logRead struct {
	run      *ci.Run
	step     string
	cursor   logCursor
	pinned   bool // the request names an attempt
	limit    int
	tail     int
	waits    bool
	chunks   bool // the caller accepts a chunk
	deadline time.Time
}

// ReadLog returns records of one attempt's log. Unless the request names the attempt, a cursor
// at the end of that log continues with the next attempt.
func (a *API) ReadLog(ctx context.Context, req *pb.ReadLogRequest) (*pb.ReadLogResponse, error) {
	read, err := a.beginLogRead(ctx, req)
	if err != nil {
		return nil, err
	}
	for {
		res, err := a.readAttempt(ctx, read)
		if err != nil || read.pinned || !res.GetEnd() {
			return res, err
		}
		hasRecords := len(res.GetRecords()) > 0 || res.GetChunk() != nil
		wait := time.Until(read.deadline)
		if hasRecords {
			wait = 0
		}
		read.run, err = a.awaitRun(ctx, read.run, wait, func(r *ci.Run) bool {
			s := r.Step(read.step)
			return s.State.Terminal() || attemptAfter(s, int(res.GetAttempt())) != nil
		})
		if err != nil {
			return nil, err
		}
		s := read.run.Step(read.step)
		next := attemptAfter(s, int(res.GetAttempt()))
		res.End = next == nil && s.State.Terminal()
		if next == nil || hasRecords {
			return res, nil
		}
		read.cursor = logCursor{attempt: next.Number}
		read.tail = 0
	}
}

func (a *API) beginLogRead(ctx context.Context, req *pb.ReadLogRequest) (*logRead, error) {
	limit, err := bounded(req.GetLimit(), defaultRecords, maxRecords)
	if err != nil {
		return nil, err
	}
	cursor, err := parseLogCursor(req.GetCursor(), req.GetAttempt())
	if err != nil {
		return nil, err
	}
	if req.GetTail() < 0 || req.GetTail() > maxTail {
		return nil, ci.FieldErrorf(ci.Invalid, "tail", "the tail %d is not between 1 and %d", req.GetTail(), maxTail)
	}
	r, err := a.find(ctx, a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	s, err := findStep(r, req.GetStep())
	if err != nil {
		return nil, err
	}
	if cursor.attempt == 0 {
		cursor.attempt = 1
		if len(s.Attempts) > 0 {
			cursor.attempt = defaultLogAttempt(s).Number
		}
	}
	read := &logRead{
		run: r, step: req.GetStep(), cursor: cursor, pinned: req.GetAttempt() != 0, limit: limit, chunks: req.GetAcceptChunk(),
		waits: req.GetWaitSeconds() > 0, deadline: time.Now().Add(seconds(req.GetWaitSeconds())),
	}
	if req.GetCursor() == "" {
		read.tail = int(req.GetTail())
	}
	return read, nil
}

// readAttempt reads one page at the cursor. Its End concerns only the cursor's attempt.
func (a *API) readAttempt(ctx context.Context, read *logRead) (*pb.ReadLogResponse, error) {
	at, err := a.awaitAssigned(ctx, read)
	if err != nil {
		return nil, err
	}
	r := read.run
	res := &pb.ReadLogResponse{Cursor: read.cursor.String()}
	if at == nil {
		res.End = r.Step(read.step).State.Terminal()
		return res, nil
	}
	res.Attempt = int32(at.Number)
	if at.Fence == 0 {
		// The attempt was never assigned, so it has no log, and will get none if it has finished.
		res.End = !at.Live()
		return res, nil
	}
	q := LogQuery{
		Path: a.path(r, read.step, at), Attempt: at.ID,
		Over: func() (ci.LogManifest, bool) { return a.attemptFinished(r.ID, read.step, at) },
		From: read.cursor.records, Tail: read.tail, Limit: read.limit, Wait: max(0, time.Until(read.deadline)), AcceptChunk: read.chunks,
	}
	reading, done := a.changes.whileOpen(ctx)
	defer done()
	page, err := a.cfg.Logs.Read(reading, q)
	if err != nil && ctx.Err() == nil && reading.Err() != nil {
		if read.waits {
			return res, nil // the server is stopping, and the caller's next poll fails over
		}
		// A caller that does not follow the log would mistake an empty page for its end.
		return nil, ci.Errorf(ci.Unavailable, "the server is stopping; resume from cursor %s", res.GetCursor())
	}
	if err != nil {
		return nil, err
	}
	if page.Chunk != nil {
		res.Chunk = &pb.LogChunk{Data: page.Chunk, Skip: int32(page.Skip), Records: int32(page.InChunk)}
	}
	read.cursor.records = page.Next
	res.Records = logRecords(page.Records)
	res.Cursor = read.cursor.String()
	res.End = page.End
	res.Missing = float64(page.Missing)
	return res, nil
}

// awaitAssigned returns the attempt to read, or nil if there is none. It waits for the assignment, before which an
// attempt has no log path.
func (a *API) awaitAssigned(ctx context.Context, read *logRead) (*ci.Attempt, error) {
	r, err := a.awaitRun(ctx, read.run, time.Until(read.deadline), func(r *ci.Run) bool {
		at, err := read.attempt(r)
		assigned := at != nil && (at.Fence != 0 || !at.Live())
		return err != nil || assigned || r.Step(read.step).State.Terminal()
	})
	if err != nil {
		return nil, err
	}
	read.run = r
	return read.attempt(r)
}

// attempt returns the cursor's attempt, or nil if it may still come or the step never ran.
func (read *logRead) attempt(r *ci.Run) (*ci.Attempt, error) {
	s := r.Step(read.step)
	at, err := findAttempt(r, s, read.cursor.attempt)
	if err != nil && !read.pinned && (len(s.Attempts) == 0 || !s.State.Terminal()) {
		return nil, nil
	}
	return at, err
}

// attemptFinished reports whether an attempt has finished, and returns the manifest of its log if that is fully
// uploaded.
func (a *API) attemptFinished(run ci.RunID, step string, at *ci.Attempt) (complete ci.LogManifest, finished bool) {
	if r := a.cfg.Store.View().Run(run); r != nil && r.Step(step) != nil { // else it is archived
		if now := r.Step(step).Attempt(at.ID); now != nil {
			return now.WholeLog(), !now.Live()
		}
	}
	return at.WholeLog(), true
}

func logRecords(in []logpath.Record) []*pb.LogRecord {
	out := make([]*pb.LogRecord, 0, len(in))
	for _, r := range in {
		out = append(out, &pb.LogRecord{
			At: timestamppb.New(r.Time), Stream: r.Stream.String(), Data: r.Data, Partial: r.Partial,
		})
	}
	return out
}
