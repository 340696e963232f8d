package logship

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// overflow is an on-disk ring buffer for records that cannot be streamed. It has the spool's
// format, but keeps only its newest segments. A log starts one in two cases:
//
//   - Its text exceeds headSize. The overflow is replayed when the log is sealed.
//   - It is over the quota. The overflow is replayed when half of the quota is free,
//     and streaming resumes, or when the log is sealed.
//
// A replay moves the retained records to the spool, after a message about any that were dropped.
type overflow struct {
	file    *segments
	batch   []byte
	last    ringTrailer    // as of the last record; Own covers the open batch
	flushed ringPosition   // as of the last batch on disk
	starts  []ringPosition // start of each segment, for counting what is retained

	// Every batch of a replay reuses these buffers.
	reader  *bufio.Reader
	records []logpath.Record
}

// headSize returns how much of a log's text is streamed before only its tail is kept.
func (s *Shipper) headSize() int64 { return s.maxLog / 2 }

// segmentSize returns a segment size that suits the quota and is at most limit, but no less than
// minSegmentSize.
func (s *Shipper) segmentSize(limit int64) int64 {
	return max(min(limit, maxSegmentSize, s.quota.limit/64), minSegmentSize)
}

func (l *Log) openOverflow() (*overflow, error) {
	f, err := openSegments(l.dir, "overflow", l.ship.segmentSize((l.ship.maxLog-l.ship.headSize())/8), l.ring.Offset, l.ship.quota)
	if err != nil {
		return nil, err
	}
	return &overflow{
		file: f, flushed: l.ring, starts: []ringPosition{l.ring},
		last:   ringTrailer{Cursor: l.last.Cursor, Lines: l.ring.Lines, Bytes: l.ring.Bytes},
		reader: bufio.NewReaderSize(nil, maxLine),
	}, nil
}

// recoverOverflow restores an earlier process's overflow, or deletes one that was fully replayed.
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
		o.starts = nil
	}
	err = recoverBatches(o.file, begin, func(t ringTrailer, after int64) {
		if o.startsSegment(begin) {
			o.starts = append(o.starts, ringPosition{begin, t.Lines - t.Own[0], t.Bytes - t.Own[1]})
		}
		o.last, begin = t, after
		o.flushed = ringPosition{after, t.Lines, t.Bytes}
	})
	if err != nil {
		return errors.Join(err, o.file.close())
	}
	if o.last.Own = [2]int64{}; len(o.starts) == 0 {
		o.starts = []ringPosition{o.flushed}
	}
	l.overflow, l.last.Cut = o, l.last.Cut || o.last.Cut
	l.ship.quota.count(0, 1)
	return nil
}

// startsSegment reports whether a segment starts at an offset.
func (o *overflow) startsSegment(at int64) bool {
	for _, p := range o.file.parts {
		if p.start == at {
			return true
		}
	}
	return false
}

// maybeOverflow starts an overflow if text more bytes would exceed headSize, or the log is over the
// quota. The caller holds mu.
func (l *Log) maybeOverflow(text int64) error {
	if text == 0 {
		return nil // the agent's messages are few and explain what happened
	}
	var notice logpath.Record
	switch {
	case l.sum.Bytes+text > l.ship.headSize():
		l.last.Full = true
		notice = l.systemRecord("the log has grown to %d bytes: further output is shown when the step finishes, limited to its last %d bytes", l.sum.Bytes, l.ship.maxLog-l.sum.Bytes)
	case len(l.batch) > 0 || l.granted || !l.overQuota():
		l.granted = false
		return nil // the quota is checked once per batch
	default:
		notice = l.systemRecord("the agent has no disk space left for logs that wait for upload: further output is shown when space is available, and its oldest lines are dropped if they do not fit")
	}
	l.last.Over = true
	l.put(notice)
	l.last.Lines = l.sum.Lines
	if _ = l.flush(); l.failed != nil {
		return l.failed
	}
	o, err := l.openOverflow()
	if err != nil {
		return l.fail(err)
	}
	l.overflow = o
	l.ship.quota.count(0, 1)
	return nil
}

// putOverflow adds a record to the overflow's batch. The caller holds mu.
func (l *Log) putOverflow(r logpath.Record) {
	o := l.overflow
	o.batch = l.encoder.Append(o.batch, r)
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

// flushOverflow writes the overflow's batch and deletes excess segments. It flushes the spool
// first, because the spool's trailer records that an overflow exists. The caller holds mu.
func (l *Log) flushOverflow() error {
	o := l.overflow
	if err := l.flush(); err != nil || len(o.batch) == 0 {
		return err
	}
	data, err := appendTrailer(o.batch, o.last)
	if err != nil {
		return l.fail(err)
	}
	before := o.flushed
	end, err := o.file.append(data)
	if err != nil {
		return l.handleWriteError(err)
	}
	l.clearDiskFull()
	if o.startsSegment(before.Offset) && before != o.starts[len(o.starts)-1] {
		o.starts = append(o.starts, before)
	}
	o.flushed = ringPosition{end, o.last.Lines, o.last.Bytes}
	o.last.Own, o.batch = [2]int64{}, data[:0]
	l.wake()
	for len(o.starts) > 1 && l.shouldDropOldest(o) {
		if err := o.file.drop(o.starts[1].Offset); err != nil {
			return l.fail(err)
		}
		o.starts = o.starts[1:]
	}
	return nil
}

// shouldDropOldest reports whether the newer segments already fill the log's size limit, or the
// overflow exceeds its share of the quota.
func (l *Log) shouldDropOldest(o *overflow) bool {
	return o.flushed.Bytes-o.starts[1].Bytes >= l.ship.maxLog-l.sum.Bytes || o.file.size() > l.ship.quota.overflowLimit()
}

// replayLoop replays the overflow when the log is sealed, or when quota is free and the head is not full.
func (l *Log) replayLoop(ctx context.Context) error {
	for {
		l.mu.Lock()
		overflowing, sealed, full, failed, changed := l.overflow != nil, l.sealed, l.last.Full, l.failed, l.changed
		l.mu.Unlock()
		hasSpace, freed := l.ship.quota.halfFree()
		if overflowing && failed == nil && (sealed || hasSpace && !full) {
			more, err := l.replay(ctx)
			if err != nil {
				return err
			}
			if more {
				continue
			}
		}
		if !overflowing || full || hasSpace {
			freed = nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-l.done:
			return nil
		case <-freed:
		case <-changed:
		}
	}
}

// replay moves one batch from the overflow to the spool. more reports that another can follow immediately.
func (l *Log) replay(ctx context.Context) (more bool, err error) {
	if err := ctx.Err(); err != nil {
		return false, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.flushOverflow() != nil {
		return false, nil // a full disk is retried; Write and Finish report other failures
	}
	o := l.overflow
	o.records = o.records[:0]
	at := max(l.ring.Offset, o.file.begin())
	o.reader.Reset(io.NewSectionReader(o.file, at, max(0, o.flushed.Offset-at)))
	err = scanReader(o.reader, at, func(line []byte, after int64) (bool, error) {
		if !bytes.HasPrefix(line, trailerStart) {
			r, err := logpath.ParseRecord(line)
			o.records = append(o.records, r)
			return true, err
		}
		var t ringTrailer
		if err := json.Unmarshal(line, &t); err != nil {
			return false, fmt.Errorf("cannot read the log's overflow file at byte %d: %w", after, err)
		}
		l.replayBatch(o.records, ringPosition{after, t.Lines - t.Own[0], t.Bytes - t.Own[1]})
		return false, nil
	})
	if err != nil {
		return false, l.fail(err)
	}
	if l.ring.Offset < o.flushed.Offset {
		if l.flush() != nil {
			return false, nil
		}
		return true, o.file.drop(l.ring.Offset)
	}
	if l.last.Full && !l.sealed {
		return false, nil // the head is full, so the overflow stays in use
	}
	return false, l.endOverflow()
}

// replayBatch copies an overflow batch into the spool's empty batch, so that the records and the
// replay position are written atomically. at holds the counts before the batch and the offset after
// it.
func (l *Log) replayBatch(batch []logpath.Record, at ringPosition) {
	end := l.overflow.flushed
	for _, r := range batch {
		n := textBytes(r)
		keep := l.ship.maxLog - l.sum.Bytes
		skip := l.sealed && n > 0 && end.Bytes-at.Bytes > keep // newer records fill the size limit
		if !skip {
			l.reportGap(at, end)
			l.batch = l.encoder.Append(l.batch, r)
			l.sum.Add(r)
		}
		at.Lines, at.Bytes = at.Lines+1, at.Bytes+n
		if !skip {
			l.ring = at
		}
	}
	if at.Offset == end.Offset && l.sealed {
		l.reportGap(end, end)
	}
	l.ring.Offset = at.Offset
	l.last.Over = true // endOverflow may have cleared it and then hit a full disk
	l.last.Ring, l.last.Lines, l.last.Bytes = l.ring, l.sum.Lines, l.sum.Bytes
	l.last.Full = l.last.Full || l.sum.Bytes > l.ship.headSize()
}

// reportGap adds a message about the records dropped between the replay position and at, if any.
func (l *Log) reportGap(at, end ringPosition) {
	lines, text := at.Lines-l.ring.Lines, at.Bytes-l.ring.Bytes
	if lines == 0 {
		return
	}
	why := fmt.Sprintf("the log keeps the first %d and the last %d bytes", l.sum.Bytes, end.Bytes-at.Bytes)
	if !l.sealed {
		why = "the agent had no disk space for them while the object store was unavailable"
	}
	r := l.systemRecord("%d lines (%d bytes) left out here: %s", lines, text, why)
	l.batch = l.encoder.Append(l.batch, r)
	l.sum.Add(r)
	l.last.Cut = true
	l.ring = ringPosition{l.ring.Offset, at.Lines, at.Bytes}
}

// endOverflow switches the log back to the spool and deletes the overflow. It clears Over in the
// last batch's trailer first, so that a restart ignores leftover files. The caller holds mu.
func (l *Log) endOverflow() error {
	l.last.Over, l.last.Cursor = false, l.overflow.last.Cursor
	if l.flush() != nil {
		return nil
	}
	err := l.overflow.file.clear()
	l.overflow = nil
	l.ship.quota.count(0, -1)
	l.wake()
	return err
}
