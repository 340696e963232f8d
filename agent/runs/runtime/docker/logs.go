package docker

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// maxFrame limits a frame from the engine. A normal one holds up to 16 KiB and a timestamp.
const maxFrame = 1 << 20

// A write to the sink that exceeds slowWrite counts as backpressure. Once such writes add up to
// maxSinkDelay, the engine may have rotated its log more than once.
const (
	slowWrite    = 10 * time.Millisecond
	maxSinkDelay = 500 * time.Millisecond
)

// sinkError distinguishes the sink's errors from the engine's.
type sinkError struct{ error }

func (e sinkError) Unwrap() error { return e.error }

// engineLog streams the engine's log to sink, for a container whose init writes no spool. A follow
// request can end early without an error, so a plain read always finishes the log:
//
//	follow ends, container running:  follow again from the cursor
//	follow ends, container exited:   plain read from the cursor, then return
//	sink is slow:                    plain read from the cursor, then follow again
//
// A stalled follow request silently skips or repeats files that the engine rotates. A plain read is
// safe because it opens all files first.
func (r *Runtime) engineLog(ctx context.Context, h runtime.Handle, id string, since runtime.Cursor, sink runtime.Sink) error {
	at, err := parseCursor(since)
	if err != nil {
		return fmt.Errorf("cannot read the log of attempt %s: %w", h.Attempt, err)
	}
	at.resume(time.Now())
	pause := engineBackoff()
	for final, delayed := false, false; ; {
		before := at.total
		stalled, err := r.readOnce(ctx, h, id, &at, !final && !delayed, sink)
		if err == nil && final {
			return nil
		}
		if delayed = stalled; delayed && err == nil {
			continue
		}
		if err == nil {
			final, err = r.checkExited(ctx, id)
		}
		sinkErr, isSink := errors.AsType[sinkError](err)
		switch {
		case errdefs.IsNotFound(err), errdefs.IsConflict(err):
			return nil // the container is removed or being removed, so the log has ended
		case isSink:
			return fmt.Errorf("cannot forward the log of attempt %s: %w", h.Attempt, sinkErr.error)
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil && !isUnavailable(ctx, err):
			return fmt.Errorf("cannot read the log of attempt %s: %w", h.Attempt, err)
		case err != nil:
			r.cfg.Log.Warn("reading a log was interrupted", "attempt", h.Attempt, "err", err)
		}
		if final {
			continue
		}
		if at.total > before {
			pause.Reset()
		}
		if err := pause.Sleep(ctx); err != nil {
			return err
		}
	}
}

// readOnce calls readRecords, and cancels a follow request that hangs after the container has exited.
func (r *Runtime) readOnce(ctx context.Context, h runtime.Handle, id string, at *logPosition, follow bool, sink runtime.Sink) (delayed bool, err error) {
	within, cancel := context.WithCancel(ctx)
	defer cancel()
	if follow {
		defer context.AfterFunc(r.stateOf(h.Attempt).ended, func() { time.AfterFunc(followGrace, cancel) })()
	}
	delayed, err = r.readRecords(within, id, at, follow, sink)
	if err != nil && within.Err() != nil && ctx.Err() == nil {
		return false, nil
	}
	return delayed, err
}

// checkExited inspects a container and applies hasExited.
func (r *Runtime) checkExited(ctx context.Context, id string) (bool, error) {
	c, err := r.api().ContainerInspect(ctx, id)
	return err == nil && hasExited(c), err
}

// readRecords sends the records after at to sink, and advances at. delayed reports that the sink
// exceeded maxSinkDelay, which also ends a follow request.
func (r *Runtime) readRecords(ctx context.Context, id string, at *logPosition, follow bool, sink runtime.Sink) (delayed bool, err error) {
	body, err := r.api().ContainerLogs(ctx, id, container.LogsOptions{
		ShowStdout: true, ShowStderr: true, Timestamps: true, Follow: follow, Since: at.since(),
	})
	if err != nil {
		return false, err
	}
	defer func() { _ = body.Close() }()
	var sinkDelay time.Duration
	skip, fresh := at.rewind(), true
	in := bufio.NewReaderSize(body, 64<<10)
	for buf := []byte(nil); ; {
		rec, next, err := readFrame(in, buf)
		if errors.Is(err, io.EOF) {
			if skip > 0 && follow {
				// The stream ended before the previous position; restore that.
				at.total += skip
				at.seen += skip
			}
			return sinkDelay > maxSinkDelay, nil
		}
		if err != nil {
			return false, err
		}
		buf = next
		if fresh && at.skipRotated(rec.Time.UnixNano(), skip) {
			skip = 0
			if err := sink.Write(rotationGap(rec.Time, at.cursor())); err != nil {
				return false, sinkError{err}
			}
		}
		fresh = false
		at.advance(rec.Time.UnixNano())
		if skip > 0 {
			skip--
			continue
		}
		rec.Cursor = at.cursor()
		began := time.Now()
		if err := sink.Write(rec); err != nil {
			return false, sinkError{err}
		}
		if took := time.Since(began); took > slowWrite {
			sinkDelay += took
		}
		if follow && sinkDelay > maxSinkDelay {
			return true, nil
		}
	}
}

// rotationGap returns the record that marks output lost to log rotation.
func rotationGap(at time.Time, cursor runtime.Cursor) runtime.Record {
	return runtime.Record{
		Time: at, Gap: true, Cursor: cursor,
		Data: []byte("slipway: output is missing here: the Docker engine rotated its log files before the agent read them"),
	}
}

// readFrame reads one record of the multiplexed stream: a stream byte, 3 bytes of padding, a 4-byte
// length, then the timestamp, a space and the data. A partial line has no newline.
func readFrame(in io.Reader, buf []byte) (runtime.Record, []byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = io.EOF // the engine disconnected in mid-frame
		}
		return runtime.Record{}, buf, err
	}
	size := int(binary.BigEndian.Uint32(head[4:]))
	if size > maxFrame {
		return runtime.Record{}, buf, fmt.Errorf("the engine sent a log record of %d bytes", size)
	}
	if cap(buf) < size {
		buf = make([]byte, max(size, runtime.MaxRecord+64))
	}
	data := buf[:size]
	if _, err := io.ReadFull(in, data); err != nil {
		return runtime.Record{}, buf, io.EOF
	}
	if head[0] > 2 {
		return runtime.Record{}, buf, fmt.Errorf("the engine cannot read the log: %s", data)
	}
	stamp, data, ok := bytes.Cut(data, []byte(" "))
	if !ok {
		return runtime.Record{}, buf, fmt.Errorf("the engine sent a log record without a time: %q", stamp)
	}
	at, err := time.Parse(time.RFC3339Nano, string(stamp))
	if err != nil {
		return runtime.Record{}, buf, fmt.Errorf("the engine sent a log record with an invalid timestamp: %w", err)
	}
	line, complete := bytes.CutSuffix(data, []byte("\n"))
	return runtime.Record{Time: at, Stderr: head[0] == 2, Partial: !complete, Data: line}, buf, nil
}
