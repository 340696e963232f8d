// Package spool hands the log that a step's init keeps (package stepinit) to a sink.
// Its cursors are offsets into that log.
package spool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// How often a quiet log is looked at where the kernel cannot tell of writes.
	pollMin = 4 * time.Millisecond
	pollMax = 100 * time.Millisecond
	// freeEvery is what of the spool is given back at once.
	freeEvery = 8 << 20
	// maxBatch is about how much of the log is handed on at once, in bytes. The log is cut
	// between batches where it is full, so they are small.
	maxBatch = 16 << 10
)

// Offset returns where a cursor of this package stands.
func Offset(since runtime.Cursor) (int64, error) {
	if since == "" {
		return 0, nil
	}
	off, err := strconv.ParseInt(string(since), 10, 64)
	if err != nil || off < 0 {
		return 0, ci.Errorf(ci.Invalid, "%q is not a valid log cursor", since)
	}
	return off, nil
}

func cursor(off int64) runtime.Cursor { return runtime.Cursor(strconv.FormatInt(off, 10)) }

// Follow hands on what is in the log of the step in dir, and what comes. Wait returns
// when the log may have grown, or after the time given if only a clock can tell, and
// says whether nobody writes there any more. Torn says that the writer was killed in
// the middle of a record.
func Follow(ctx context.Context, dir string, log *stepinit.Reader, sink runtime.Sink, wait func(ctx context.Context, most time.Duration) (over bool, err error)) (torn bool, err error) {
	f := follower{log: log, sink: sink, kept: log.At(), mark: log.At()}
	delays := retry.Backoff{Initial: 2 * pollMin, Max: pollMax}
	for over := false; ; {
		n, err := f.drain(ctx)
		if err != nil {
			return false, err
		}
		if over {
			return log.Torn(), f.end(dir)
		}
		pause := delays.Next()
		if n > 0 {
			delays.Reset()
			pause = pollMin
		}
		// What was written before the end is read by the next round.
		if over, err = wait(ctx, pause); err != nil {
			return false, err
		}
	}
}

// follower hands a log on as it grows.
type follower struct {
	log   *stepinit.Reader
	sink  runtime.Sink
	batch []runtime.Record // those in the reader's memory
	kept  int64            // offset before which the spool was given back
	mark  int64            // end of a record; above kept, it is the next such offset
}

// drain hands over what is there and counts it.
func (f *follower) drain(ctx context.Context) (n int, err error) {
	for begin := f.log.At(); ; {
		e, err := f.log.Next()
		if errors.Is(err, io.EOF) {
			return n, nil
		}
		if err != nil {
			return n, err
		}
		f.batch = append(f.batch, runtime.Record{Time: e.Time, Stderr: e.Stderr, Partial: e.Partial, Gap: e.Note, Data: e.Data})
		if e.End-begin < maxBatch && f.log.More() {
			continue
		}
		if err := ctx.Err(); err != nil {
			return n, context.Cause(ctx)
		}
		n += len(f.batch)
		f.batch[len(f.batch)-1].Cursor = cursor(e.End)
		if err := f.write(f.batch...); err != nil {
			return n, err
		}
		f.batch, begin = f.batch[:0], e.End
		f.free(e.End)
	}
}

func (f *follower) write(batch ...runtime.Record) error {
	if err := f.sink.Write(batch...); err != nil {
		return fmt.Errorf("cannot forward the log: %w", err)
	}
	return nil
}

// end says what is missing of a log that ends before its writer says it does, or whose
// end there was no room for.
func (f *follower) end(dir string) error {
	e, _, err := stepinit.ReadExit(dir)
	switch {
	case err != nil:
		return nil //nolint:nilerr // whoever asks how the step ended says so
	case e.Log > f.log.At():
		return f.write(Gap(e.Log, fmt.Sprintf("the last %d bytes of the step's log are gone: the file was truncated", e.Log-f.log.At())))
	case e.Untold > 0:
		return f.write(Gap(f.log.At(), fmt.Sprintf("about %d bytes of output are missing here: %s", e.Untold, runtime.OutputLostText)))
	}
	return nil
}

// Gap is a record of what is missing before an offset.
func Gap(before int64, why string) runtime.Record {
	return runtime.Record{Time: time.Now(), Stderr: true, Gap: true, Data: []byte("slipway: " + why), Cursor: cursor(before)}
}

// free gives back what the sink has on its own disk. Where that fails, the next time gives
// that back, too.
func (f *follower) free(at int64) {
	switch {
	case f.mark <= f.kept:
		if at-f.kept >= freeEvery {
			f.mark = at
		}
	case at-f.mark >= runtime.SinkLag:
		_ = f.log.GiveBack(f.mark)
		f.kept = f.mark
	}
}
