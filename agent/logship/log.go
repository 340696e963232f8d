package logship

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
	"github.com/slipway-ci/slipway/shared/logpath"
)

const (
	// A batch goes to disk when it is this large or this old, whichever is
	// first: few writes under load, and a line is seen at once when idle.
	batchBytes = 64 << 10
	batchAge   = 25 * time.Millisecond
	// maxPart is the most that a file on disk holds, and is given back at once.
	maxPart = 16 << 20
	minPart = 64 << 10
)

// Log is the log of one attempt: a runtime.Sink that writes to the spool, and a
// loop that ships the spool. Its methods may be called from many goroutines.
// DESIGN.md tells the whole.
//
//	records --Write, Say--> batch --64 KiB or 25 ms--> spool --256 KiB or 2 s--> chunks
//	            |                                      ^   +--> Tail
//	            +--over the limit, or the quota--> overflow (see overflow.go)
type Log struct {
	ship    *Shipper
	attempt ci.AttemptID
	dir     string
	path    logpath.Path
	file    *segments

	mu      sync.Mutex
	batch   []byte         // records that are not on disk yet
	lined   logpath.Writer // makes lines of records
	last    trailer        // as of the last record, on disk or not; Hash as of the last batch
	size    int64          // offset of the spool's end
	lines   int64          // records on disk
	sum     logpath.Sum    // of every record
	marks   []mark         // sparse, ascending
	over    *overflow      // nil while records go to the spool
	ring    ringPlace      // end of the last overflow; what began since goes on there
	granted bool           // the next batch has its place, whatever the quota says by then
	ending  time.Time      // since when the step is over
	sealed  bool           // nothing more comes
	full    bool           // the disk has no room for the last batch, which is tried again
	awaited time.Time      // since when somebody waits for that room
	failed  error          // the disk refused; sticky
	changed chan struct{}  // closed and replaced when anything above changes
	dirty   chan struct{}  // capacity 1: a batch has begun
	shipped shipped        // owned by the ship loop, read under mu
	resumed bool           // an earlier process has begun it
	whole   chan struct{}  // closed once everything is in the bucket
	clock   func() time.Time
}

var _ runtime.Sink = (*Log)(nil)

func openLog(s *Shipper, dir string, path logpath.Path) (*Log, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot create log directory: %w", err)
	}
	l := &Log{
		ship: s, dir: dir, path: path,
		changed: make(chan struct{}), dirty: make(chan struct{}, 1), whole: make(chan struct{}), clock: time.Now,
	}
	var err error
	if l.shipped, err = loadShipped(dir); err != nil {
		return nil, err
	}
	if l.file, err = openSegments(dir, "spool", s.part(maxPart), l.shipped.offset, s.quota); err != nil {
		return nil, err
	}
	if err := l.recover(); err != nil {
		return nil, errors.Join(err, l.file.close())
	}
	s.quota.count(1, 0)
	return l, nil
}

// recover takes up what an earlier process left.
func (l *Log) recover() error {
	l.last, l.size = l.shipped.last, l.shipped.offset
	if l.size < l.file.begin() || l.size > l.file.end {
		// Somebody else was at the folder: what is shipped, and all that comes.
		l.ship.log.Error("a log's spool does not match its uploaded chunks", "path", l.path.String())
		l.last.Cut = true
		if err := l.file.clear(); err != nil {
			return err
		}
		l.file.end = l.size
	}
	l.marks = markShipped(l.file, l.size, l.last.Lines)
	err := mend(l.file, l.size, func(t trailer, behind int64) {
		l.last, l.size = t, behind
		if behind-l.marks[len(l.marks)-1].offset >= markEvery {
			l.marks = append(l.marks, mark{t.Lines, behind})
		}
	})
	if err != nil {
		return err
	}
	if l.sum, err = logpath.ResumeSum(l.last.Lines, l.last.Bytes, l.last.Hash); err != nil {
		return fmt.Errorf("cannot resume the log of %s: %w", l.path, err)
	}
	l.lines = l.last.Lines
	if l.resumed = l.size > 0; l.resumed {
		l.ship.log.Debug("resumed a step's log", "path", l.path.String(), "records", l.lines)
	}
	return l.recoverOverflow()
}

// Cursor returns the runtime's place just behind the last record taken.
func (l *Log) Cursor() runtime.Cursor {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over != nil {
		return l.over.last.Cursor
	}
	return l.last.Cursor
}

// Write takes records of the runtime. It fails when the disk does, and then
// always; for one that is full see refused.
func (l *Log) Write(batch ...runtime.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := int64(0)
	for i := range batch {
		text += textBytes(recordOf(&batch[i]))
	}
	if err := l.begin(text); err != nil {
		return err
	}
	for i := range batch {
		if batch[i].Gap {
			l.lacking()
		}
		l.put(recordOf(&batch[i]))
	}
	return l.end(batch[len(batch)-1].Cursor)
}

// recordOf is a record as the log holds it.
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

// Say adds a line of the agent's own to the log. A line that the disk refuses
// is lost; the next Write says why.
func (l *Log) Say(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.last.Cursor
	if l.over != nil {
		at = l.over.last.Cursor
	}
	r := l.system(format, args...)
	err := l.begin(0)
	if err == nil {
		l.put(r)
		err = l.end(at)
	}
	if err != nil {
		l.ship.log.Warn("cannot append to a step's log", "attempt", l.attempt, "line", string(r.Data), "error", err)
	}
}

// Lacks is Say on what is missing at this place: the log is marked as cut.
func (l *Log) Lacks(format string, args ...any) {
	l.mu.Lock()
	l.lacking()
	l.mu.Unlock()
	l.Say(format, args...)
}

// lacking marks the log as cut, on disk with the trailer of the next record; the
// caller holds mu.
func (l *Log) lacking() {
	l.last.Cut = true
	if l.over != nil {
		l.over.last.Cut = true
	}
}

// system makes a record of the agent's own.
func (l *Log) system(format string, args ...any) logpath.Record {
	return logpath.Record{Time: l.clock(), Stream: logpath.System, Data: fmt.Appendf(nil, format, args...)}
}

// begin says where records belong that have so much text; the caller holds mu, puts
// them, and calls end.
func (l *Log) begin(text int64) error {
	switch {
	case l.failed != nil:
		return l.failed
	case l.sealed:
		return ci.Errorf(ci.Internal, "log of attempt %s has ended", l.attempt)
	case l.over == nil:
		return l.guard(text)
	}
	return nil
}

// put appends a record to the batch for the spool, or for the overflow; the caller
// holds mu.
func (l *Log) put(r logpath.Record) {
	if l.over != nil {
		l.divert(r)
		return
	}
	l.batch = l.lined.Append(l.batch, r)
	l.sum.Add(r)
}

// end notes the runtime's place behind what was put, and writes what is enough for that;
// the caller holds mu.
func (l *Log) end(behind runtime.Cursor) error {
	if o := l.over; o != nil {
		if o.last.Cursor = behind; len(o.batch) >= batchBytes {
			_ = l.flushOver()
			return l.failed
		}
		l.soon()
		return nil
	}
	l.last.Cursor, l.last.Lines, l.last.Bytes = behind, l.sum.Lines, l.sum.Bytes
	if len(l.batch) >= batchBytes {
		_ = l.flush()
		return l.failed
	}
	l.soon()
	return nil
}

// soon has the batch written when it is old enough.
func (l *Log) soon() {
	select {
	case l.dirty <- struct{}{}:
	default: // the flush loop knows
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
		return l.refused(err)
	}
	l.took()
	l.size, l.lines = size, l.last.Lines
	if l.size-l.marks[len(l.marks)-1].offset >= markEvery {
		l.marks = append(l.marks, mark{l.lines, l.size})
	}
	l.batch = data[:0]
	l.wake()
	return nil
}

// fail notes that the disk has refused for good; the caller holds mu. A half-written
// batch has no trailer: the next opening cuts it off.
func (l *Log) fail(err error) error {
	l.ship.log.Error("the end of a log is lost", "attempt", l.attempt, "error", err)
	l.failed, l.last.Cut = fmt.Errorf("cannot write log spool: %w", err), true
	l.wake()
	return l.failed
}

// wake lets everybody who waits for a change look again; the caller holds mu.
func (l *Log) wake() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// Manifest writes out what is still in memory, if the disk has room for it now, and sums up
// the log so far. What the log has overflowed by is no part of it until Finish.
func (l *Log) Manifest() (ci.LogManifest, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_ = l.flushAll()
	return l.sum.Manifest(len(l.shipped.index.Chunks), l.last.Cut), l.failed
}

// flushAll writes every batch; the caller holds mu.
func (l *Log) flushAll() error {
	if l.over != nil {
		return l.flushOver()
	}
	return l.flush()
}

// Finish ends the log, waits until all of it is in the bucket, index included,
// and returns its manifest. It waits as long as the store is away. When the
// agent's own disk has lost a part, the manifest says truncated. When ctx ends
// first, it is that of what the bucket has, beside the error.
func (l *Log) Finish(ctx context.Context) (ci.LogManifest, error) {
	l.seal()
	select {
	case <-l.whole:
	case <-ctx.Done():
	}
	select {
	case <-l.whole:
		m, _ := l.Manifest() // its error is in Truncated by now
		return m, nil
	default:
		return l.arrived(), fmt.Errorf("cannot finish the log of attempt %s: %w", l.attempt, context.Cause(ctx))
	}
}

// arrived sums up the part of the log that is in the bucket.
func (l *Log) arrived() ci.LogManifest {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := l.shipped.last
	sum, _ := logpath.ResumeSum(last.Lines, last.Bytes, last.Hash) // a list that is broken on disk counts nothing
	return sum.Manifest(len(l.shipped.index.Chunks), true)
}

func (l *Log) seal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sealed {
		return
	}
	_ = l.flushAll() // what a full disk has no room for yet, the flush loop writes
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
	close(l.whole) // nobody may wait for what will not come
	return err
}

// Close forgets the log; its folder stays. Run must have returned.
func (l *Log) Close() error {
	l.ship.forget(l)
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.flushAll()
	l.sealed = true
	l.wake()
	rings := 0
	if l.over != nil {
		rings = -1
		err = errors.Join(err, l.over.file.close())
	}
	l.ship.quota.count(-1, rings)
	return errors.Join(err, l.file.close())
}

func (l *Log) flushLoop(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
		case <-l.whole:
			return nil
		case <-l.dirty:
			select {
			case <-ctx.Done():
			case <-time.After(batchAge):
			}
		}
		l.mu.Lock()
		_ = l.flushAll() // Write and Finish tell
		l.mu.Unlock()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}
