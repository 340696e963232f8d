package logship

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/slipway-ci/slipway/shared/logpath"
)

// overflow is where records go that must not be streamed: a file of batches as
// the spool is one, of which only the end is kept. A log has one while it is
// above its head, or while the agent's disk is short of room for logs.
//
//	streaming --text above the head--> overflown, full --sealed--> replay --> whole
//	    |  ^------ replay <----room again----+                       ^
//	    +---------disk above the quota---> overflown ----sealed------+
//
// A replay moves what was kept to the spool, behind a word on what was left out.
type overflow struct {
	file  *segments
	batch []byte
	last  ringTrailer // as of the last record; Own of the batch
	safe  ringPlace   // as of the last batch on disk
	parts []ringPlace // where each part begins, so that the counts of what is kept are known
}

// head is how much text is streamed before the end alone is kept.
func (s *Shipper) head() int64 { return s.maxLog / 2 }

// part is how large the parts of a file are that shall not be above most.
func (s *Shipper) part(most int64) int64 {
	return max(min(most, maxPart, s.quota.limit/64), minPart)
}

func (l *Log) openOverflow() (*overflow, error) {
	f, err := openSegments(l.dir, "overflow", l.ship.part((l.ship.maxLog-l.ship.head())/8), l.ring.Offset, l.ship.quota)
	if err != nil {
		return nil, err
	}
	return &overflow{
		file: f, safe: l.ring, parts: []ringPlace{l.ring},
		last: ringTrailer{Cursor: l.last.Cursor, Lines: l.ring.Lines, Bytes: l.ring.Bytes},
	}, nil
}

// recoverOverflow takes up an overflow that an earlier process left.
func (l *Log) recoverOverflow() error {
	l.ring = l.last.Ring
	o, err := l.openOverflow()
	if err != nil {
		return err
	}
	if !l.last.Over {
		return o.file.clear()
	}
	begin := o.file.begin()
	if begin < o.file.end {
		o.parts = nil
	}
	err = mend(o.file, begin, func(t ringTrailer, behind int64) {
		if o.begins(begin) {
			o.parts = append(o.parts, ringPlace{begin, t.Lines - t.Own[0], t.Bytes - t.Own[1]})
		}
		o.last, begin = t, behind
		o.safe = ringPlace{behind, t.Lines, t.Bytes}
	})
	if err != nil {
		return errors.Join(err, o.file.close())
	}
	if o.last.Own = [2]int64{}; len(o.parts) == 0 {
		o.parts = []ringPlace{o.safe}
	}
	l.over, l.last.Cut = o, l.last.Cut || o.last.Cut
	l.ship.quota.count(0, 1)
	return nil
}

// begins tells whether a part begins at an offset.
func (o *overflow) begins(at int64) bool {
	for _, p := range o.file.parts {
		if p.start == at {
			return true
		}
	}
	return false
}

// guard begins an overflow when the next records, with so much text, must not be
// streamed; the caller holds mu.
func (l *Log) guard(text int64) error {
	if text == 0 {
		return nil // words of the agent: few, and they explain
	}
	var word logpath.Record
	switch {
	case l.sum.Bytes+text > l.ship.head():
		l.last.Full = true
		word = l.system("the log has grown to %d bytes: further output is shown when the step finishes, limited to its last %d bytes", l.sum.Bytes, l.ship.maxLog-l.sum.Bytes)
	case len(l.batch) > 0 || l.granted || !l.crowded():
		l.granted = false
		return nil // asked once a batch
	default:
		word = l.system("the agent has no disk space left for logs that wait for upload: further output is shown when space is available, and its oldest lines are dropped if they do not fit")
	}
	l.last.Over = true
	l.put(word)
	l.last.Lines = l.sum.Lines
	if _ = l.flush(); l.failed != nil {
		return l.failed
	}
	o, err := l.openOverflow()
	if err != nil {
		return l.fail(err)
	}
	l.over = o
	l.ship.quota.count(0, 1)
	return nil
}

// divert takes a record to the overflow; the caller holds mu.
func (l *Log) divert(r logpath.Record) {
	o := l.over
	o.batch = l.lined.Append(o.batch, r)
	n := textBytes(r)
	o.last.Lines, o.last.Bytes = o.last.Lines+1, o.last.Bytes+n
	o.last.Own[0], o.last.Own[1] = o.last.Own[0]+1, o.last.Own[1]+n
}

// textBytes is what a record adds to the text of a log.
func textBytes(r logpath.Record) int64 {
	switch {
	case r.Stream == logpath.System:
		return 0
	case r.Partial:
		return int64(len(r.Data))
	default:
		return int64(len(r.Data)) + 1
	}
}

// flushOver writes the overflow's batch, behind that of the spool, which says that there is
// an overflow, and gives back what is too old; the caller holds mu.
func (l *Log) flushOver() error {
	o := l.over
	if err := l.flush(); err != nil || len(o.batch) == 0 {
		return err
	}
	data, err := appendTrailer(o.batch, o.last)
	if err != nil {
		return l.fail(err)
	}
	before := o.safe
	end, err := o.file.append(data)
	if err != nil {
		return l.refused(err)
	}
	l.took()
	if o.begins(before.Offset) && before != o.parts[len(o.parts)-1] {
		o.parts = append(o.parts, before)
	}
	o.safe = ringPlace{end, o.last.Lines, o.last.Bytes}
	o.last.Own, o.batch = [2]int64{}, data[:0]
	l.wake()
	for len(o.parts) > 1 && l.tooOld(o) {
		if err := o.file.drop(o.parts[1].Offset); err != nil {
			return l.fail(err)
		}
		o.parts = o.parts[1:]
	}
	return nil
}

// tooOld tells whether the overflow's first part is more than is kept.
func (l *Log) tooOld(o *overflow) bool {
	return o.safe.Bytes-o.parts[1].Bytes >= l.ship.maxLog-l.sum.Bytes || o.file.size() > l.ship.quota.share()
}

// replayLoop moves what was kept of an overflow to the spool once it may.
func (l *Log) replayLoop(ctx context.Context) error {
	for {
		l.mu.Lock()
		over, sealed, full, failed, changed := l.over != nil, l.sealed, l.last.Full, l.failed, l.changed
		l.mu.Unlock()
		room, relief := l.ship.quota.relaxed()
		if over && failed == nil && (sealed || room && !full) {
			more, err := l.replay(ctx)
			if err != nil {
				return err
			}
			if more {
				continue
			}
		}
		if !over || full || room {
			relief = nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-l.whole:
			return nil
		case <-relief:
		case <-changed:
		}
	}
}

// replay moves the next batch; more says that others follow at once.
func (l *Log) replay(ctx context.Context) (more bool, err error) {
	if err := ctx.Err(); err != nil {
		return false, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.flushOver() != nil {
		return false, nil // Write and Finish tell, or there is room soon
	}
	o := l.over
	var batch []logpath.Record
	at := max(l.ring.Offset, o.file.begin())
	err = scan(o.file, at, o.safe.Offset, func(line []byte, behind int64) (bool, error) {
		if !bytes.HasPrefix(line, trailerStart) {
			r, err := logpath.ParseRecord(line)
			batch = append(batch, r)
			return true, err
		}
		var t ringTrailer
		if err := json.Unmarshal(line, &t); err != nil {
			return false, fmt.Errorf("cannot read the log's overflow file at byte %d: %w", behind, err)
		}
		l.replayBatch(batch, ringPlace{behind, t.Lines - t.Own[0], t.Bytes - t.Own[1]})
		return false, nil
	})
	if err != nil {
		return false, l.fail(err)
	}
	if l.ring.Offset < o.safe.Offset {
		if l.flush() != nil {
			return false, nil
		}
		return true, o.file.drop(l.ring.Offset)
	}
	if l.last.Full && !l.sealed {
		return false, nil // it fills again
	}
	return false, l.endOverflow()
}

// replayBatch adds a batch of the overflow to the one for the spool, which is
// empty: they are on disk together, or not at all. At are the counts before the
// batch and the offset behind it.
func (l *Log) replayBatch(batch []logpath.Record, at ringPlace) {
	end := l.over.safe
	for _, r := range batch {
		n := textBytes(r)
		keep := l.ship.maxLog - l.sum.Bytes
		skip := l.sealed && n > 0 && end.Bytes-at.Bytes > keep // what is newer needs the room
		if !skip {
			l.tellGap(at, end)
			l.batch = l.lined.Append(l.batch, r)
			l.sum.Add(r)
		}
		at.Lines, at.Bytes = at.Lines+1, at.Bytes+n
		if !skip {
			l.ring = at
		}
	}
	if at.Offset == end.Offset && l.sealed {
		l.tellGap(end, end)
	}
	l.ring.Offset = at.Offset
	l.last.Over = true // also where the end of the overflow found the disk full
	l.last.Ring, l.last.Lines, l.last.Bytes = l.ring, l.sum.Lines, l.sum.Bytes
	l.last.Full = l.last.Full || l.sum.Bytes > l.ship.head()
}

// tellGap says what was left out between what was replayed and a place.
func (l *Log) tellGap(at, end ringPlace) {
	lines, text := at.Lines-l.ring.Lines, at.Bytes-l.ring.Bytes
	if lines == 0 {
		return
	}
	why := fmt.Sprintf("the log keeps the first %d and the last %d bytes", l.sum.Bytes, end.Bytes-at.Bytes)
	if !l.sealed {
		why = "the agent had no disk space for them while the object store was unavailable"
	}
	r := l.system("%d lines (%d bytes) left out here: %s", lines, text, why)
	l.batch = l.lined.Append(l.batch, r)
	l.sum.Add(r)
	l.last.Cut = true
	l.ring = ringPlace{l.ring.Offset, at.Lines, at.Bytes}
}

// endOverflow goes back to streaming, or ends; the caller holds mu. The trailer
// of the last batch says so: an overflow that it leaves behind is not looked at.
func (l *Log) endOverflow() error {
	l.last.Over, l.last.Cursor = false, l.over.last.Cursor
	if l.flush() != nil {
		return nil
	}
	err := l.over.file.clear()
	l.over = nil
	l.ship.quota.count(0, -1)
	l.wake()
	return err
}
