package logship

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// A batch is flushed at batchBytes or batchAge, whichever comes first. That keeps writes few
	// under load, and latency low otherwise.
	batchBytes = 64 << 10
	batchAge   = 25 * time.Millisecond
	// Bounds on the size of a segment file, the unit in which disk space is freed.
	maxSegmentSize = 16 << 20
	minSegmentSize = 64 << 10
)

// Log is the log of one attempt. It is a runtime.Sink that writes to a spool on disk, and Run
// uploads that spool. It is safe for concurrent use. See DESIGN.md for details.
//
//	Write, Say --> batch --64 KiB or 25 ms--> spool --256 KiB or 2 s--> chunks
//	    |                                      ^  +--> Tail
//	    +--over the size limit or quota--> overflow (overflow.go)
type Log struct {
	ship    *Shipper
	attempt ci.AttemptID
	dir     string
	path    logpath.Path
	file    *segments

	mu            sync.Mutex
	batch         []byte          // records that are not on disk yet
	encoder       logpath.Writer  // encodes records as NDJSON
	last          trailer         // as of the last record, on disk or not; Hash as of the last batch
	size          int64           // offset of the spool's end
	lines         int64           // records on disk
	sum           logpath.Sum     // of every record
	marks         []mark          // sparse, ascending
	overflow      *overflow       // nil while records go to the spool
	ring          ringPosition    // how far the overflow is replayed; the next overflow starts here
	granted       bool            // Room has admitted the next batch, even if the quota fills first
	exitedAt      time.Time       // when Ending was called
	sealed        bool            // no more records are accepted
	diskFull      bool            // the last batch did not fit on disk and is being retried
	diskWaitSince time.Time       // when a caller began to wait for disk space
	failed        error           // permanent failure of the spool
	changed       chan struct{}   // closed and replaced when anything above changes
	dirty         chan struct{}   // capacity 1: a batch has begun
	shipped       shipped         // owned by the ship loop, read under mu
	resumed       bool            // an earlier agent process started the log
	rebooted      bool            // the host has restarted since then
	openedLines   int64           // the records that were on disk when this process opened the log
	final         *ci.LogManifest // set if the bucket had the complete log before a reboot
	done          chan struct{}   // closed when the upload is complete, or Run has failed
	clock         func() time.Time
}

var _ runtime.Sink = (*Log)(nil)

func openLog(s *Shipper, dir string, path logpath.Path) (*Log, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot create log directory: %w", err)
	}
	l := &Log{
		ship: s, dir: dir, path: path,
		changed: make(chan struct{}), dirty: make(chan struct{}, 1), done: make(chan struct{}), clock: time.Now,
	}
	var err error
	if l.shipped, err = loadShipped(dir); err != nil {
		return nil, err
	}
	if l.file, err = openSegments(dir, "spool", s.segmentSize(maxSegmentSize), l.shipped.offset, s.quota); err != nil {
		return nil, err
	}
	if err := l.recover(); err != nil {
		return nil, errors.Join(err, l.file.close())
	}
	s.quota.count(1, 0)
	return l, nil
}

// recover restores the state from the files of an earlier agent process, if any.
func (l *Log) recover() error {
	l.last, l.size = l.shipped.last, l.shipped.offset
	if l.size < l.file.begin() || l.size > l.file.end {
		// Spool files were lost or modified. Keep the uploaded chunks and continue after them.
		l.ship.log.Error("a log's spool does not match its uploaded chunks", "path", l.path.String())
		l.last.Cut = true
		if err := l.file.clear(); err != nil {
			return err
		}
		l.file.end = l.size
	}
	l.marks = markShipped(l.file, l.size, l.last.Lines)
	err := recoverBatches(l.file, l.size, func(t trailer, after int64) {
		l.last, l.size = t, after
		if after-l.marks[len(l.marks)-1].offset >= markEvery {
			l.marks = append(l.marks, mark{t.Lines, after})
		}
	})
	if err != nil {
		return err
	}
	if l.sum, err = logpath.ResumeSum(l.last.Lines, l.last.Bytes, l.last.Hash); err != nil {
		return fmt.Errorf("cannot resume the log of %s: %w", l.path, err)
	}
	l.lines, l.openedLines = l.last.Lines, l.last.Lines
	if l.resumed = l.size > 0; l.resumed {
		l.ship.log.Debug("resumed a step's log", "path", l.path.String(), "records", l.lines)
	}
	return l.recoverOverflow()
}

// Cursor returns the runtime's cursor after the last accepted record. Pass it to Runtime.Logs to
// resume without gaps or duplicates.
func (l *Log) Cursor() runtime.Cursor {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.overflow != nil {
		return l.overflow.last.Cursor
	}
	return l.last.Cursor
}

// Write appends one or more records from the runtime. After a disk error, every later Write fails
// too. A full disk is retried first; see handleWriteError.
func (l *Log) Write(batch ...runtime.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := int64(0)
	for i := range batch {
		text += textBytes(recordOf(&batch[i]))
	}
	if err := l.beginWrite(text); err != nil {
		return err
	}
	for i := range batch {
		if batch[i].Gap {
			l.markTruncated()
		}
		l.put(recordOf(&batch[i]))
	}
	return l.endWrite(batch[len(batch)-1].Cursor)
}

// recordOf converts a runtime record to the stored format.
func recordOf(r *runtime.Record) logpath.Record {
	stream := logpath.Stdout
	switch {
	case r.Gap:
		stream = logpath.System
	case r.Stderr:
		stream = logpath.Stderr
	}
	return logpath.Record{Time: r.Time, Stream: stream, Data: r.Data, Partial: r.Partial}
}

// Say appends a message from the agent. If the log has failed, the message is lost, and the next
// Write returns the cause.
func (l *Log) Say(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.last.Cursor
	if l.overflow != nil {
		at = l.overflow.last.Cursor
	}
	r := l.systemRecord(format, args...)
	err := l.beginWrite(0)
	if err == nil {
		l.put(r)
		err = l.endWrite(at)
	}
	if err != nil {
		l.ship.log.Warn("cannot append to a step's log", "attempt", l.attempt, "line", string(r.Data), "error", err)
	}
}

// Lacks appends a message about missing output, like Say, and marks the log as truncated.
func (l *Log) Lacks(format string, args ...any) {
	l.mu.Lock()
	l.markTruncated()
	l.mu.Unlock()
	l.Say(format, args...)
}

// markTruncated sets the flag that the next trailer persists. The caller holds mu.
func (l *Log) markTruncated() {
	l.last.Cut = true
	if l.overflow != nil {
		l.overflow.last.Cut = true
	}
}

// systemRecord formats a message from the agent as a record.
func (l *Log) systemRecord(format string, args ...any) logpath.Record {
	return logpath.Record{Time: l.clock(), Stream: logpath.System, Data: fmt.Appendf(nil, format, args...)}
}

// beginWrite checks that the log is writable, and starts an overflow if text more bytes require
// one. The caller holds mu, and then calls put and endWrite.
func (l *Log) beginWrite(text int64) error {
	switch {
	case l.failed != nil:
		return l.failed
	case l.sealed:
		return ci.Errorf(ci.Internal, "log of attempt %s has ended", l.attempt)
	case l.overflow == nil:
		return l.maybeOverflow(text)
	}
	return nil
}

// put appends a record to the batch for the spool, or for the overflow; the caller
// holds mu.
func (l *Log) put(r logpath.Record) {
	if l.overflow != nil {
		l.putOverflow(r)
		return
	}
	l.batch = l.encoder.Append(l.batch, r)
	l.sum.Add(r)
}

// endWrite saves the runtime's cursor after the records just added. It flushes a full batch, or
// schedules a flush. The caller holds mu.
func (l *Log) endWrite(after runtime.Cursor) error {
	if o := l.overflow; o != nil {
		if o.last.Cursor = after; len(o.batch) >= batchBytes {
			_ = l.flushOverflow()
			return l.failed
		}
		l.scheduleFlush()
		return nil
	}
	l.last.Cursor, l.last.Lines, l.last.Bytes = after, l.sum.Lines, l.sum.Bytes
	if len(l.batch) >= batchBytes {
		_ = l.flush()
		return l.failed
	}
	l.scheduleFlush()
	return nil
}

// scheduleFlush makes flushLoop write the batch after batchAge.
func (l *Log) scheduleFlush() {
	select {
	case l.dirty <- struct{}{}:
	default: // already scheduled
	}
}

// flush writes the batch and its trailer; the caller holds mu. With an error the batch is
// kept, and lost only once the log has failed.
func (l *Log) flush() error {
	if l.failed != nil || len(l.batch) == 0 {
		return l.failed
	}
	l.last.Hash = l.sum.State()
	data, err := appendTrailer(l.batch, l.last)
	size := l.size
	if err == nil {
		size, err = l.file.append(data)
	}
	if err != nil {
		return l.handleWriteError(err)
	}
	l.clearDiskFull()
	l.size, l.lines = size, l.last.Lines
	if l.size-l.marks[len(l.marks)-1].offset >= markEvery {
		l.marks = append(l.marks, mark{l.lines, l.size})
	}
	l.batch = data[:0]
	l.wake()
	return nil
}

// fail marks the log as permanently failed and truncated. A partly written batch has no trailer, so
// the next Open discards it. The caller holds mu.
func (l *Log) fail(err error) error {
	l.ship.log.Error("the end of a log is lost", "attempt", l.attempt, "error", err)
	l.failed, l.last.Cut = fmt.Errorf("cannot write log spool: %w", err), true
	l.wake()
	return l.failed
}

// wake wakes all goroutines that wait on changed. The caller holds mu.
func (l *Log) wake() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// Manifest tries to flush the log, and returns its manifest so far. That excludes records that are
// still in the overflow.
func (l *Log) Manifest() (ci.LogManifest, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.final != nil {
		return *l.final, nil
	}
	_ = l.flushAll()
	return l.sum.Manifest(len(l.shipped.index.Chunks), l.last.Cut), l.failed
}

// flushAll writes every batch; the caller holds mu.
func (l *Log) flushAll() error {
	if l.overflow != nil {
		return l.flushOverflow()
	}
	return l.flush()
}

// Finish seals the log, waits until its chunks and index are uploaded, and returns its manifest. It
// waits through store outages. The manifest is marked as truncated if a disk error lost part of the
// log. If ctx ends first, Finish returns an error and the manifest of the uploaded part.
func (l *Log) Finish(ctx context.Context) (ci.LogManifest, error) {
	l.seal()
	select {
	case <-l.done:
	case <-ctx.Done():
	}
	select {
	case <-l.done:
		m, _ := l.Manifest() // Truncated reflects the error
		return m, nil
	default:
		return l.uploadedManifest(), fmt.Errorf("cannot finish the log of attempt %s: %w", l.attempt, context.Cause(ctx))
	}
}

// uploadedManifest describes the part of the log that is in the bucket.
func (l *Log) uploadedManifest() ci.LogManifest {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := l.shipped.last
	sum, _ := logpath.ResumeSum(last.Lines, last.Bytes, last.Hash) // a corrupt chunk list yields zero counts
	return sum.Manifest(len(l.shipped.index.Chunks), true)
}

func (l *Log) seal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sealed {
		return
	}
	_ = l.flushAll() // flushLoop retries if the disk is full
	l.sealed = true
	l.wake()
}

// Run writes and ships the log until all of it is in the bucket or ctx ends.
func (l *Log) Run(ctx context.Context) error {
	var g lifecycle.Group
	g.Add("flush", l.flushLoop)
	g.Add("replay", l.replayLoop)
	g.Add("ship", l.shipLoop)
	err := g.Run(ctx)
	if err == nil || ctx.Err() != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed, l.last.Cut = errors.Join(l.failed, err), true
	close(l.done) // unblock Finish
	return err
}

// Close flushes and unregisters the log, and leaves its files on disk. Run must have returned.
func (l *Log) Close() error {
	l.ship.forget(l)
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.flushAll()
	l.sealed = true
	l.wake()
	rings := 0
	if l.overflow != nil {
		rings = -1
		err = errors.Join(err, l.overflow.file.close())
	}
	l.ship.quota.count(-1, rings)
	return errors.Join(err, l.file.close())
}

func (l *Log) flushLoop(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
		case <-l.done:
			return nil
		case <-l.dirty:
			select {
			case <-ctx.Done():
			case <-time.After(batchAge):
			}
		}
		l.mu.Lock()
		_ = l.flushAll() // Write and Finish report failures
		l.mu.Unlock()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}
