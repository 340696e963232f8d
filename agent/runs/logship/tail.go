package logship

import (
	"bytes"
	"context"
	"fmt"
	"sort"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// maxTail limits the records of one Tail response, in bytes.
const maxTail = 512 << 10

func (l *Log) tail(ctx context.Context, from int64, limit int, wait time.Duration) ([]logpath.Record, int64, bool, error) {
	if limit < 1 {
		return nil, from, false, ci.Errorf(ci.Invalid, "cannot read a log from record %d, %d records: request at least one record", from, limit)
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for {
		l.mu.Lock()
		lines, size, changed := l.lines, l.size, l.changed
		sealed := l.complete()
		if from < 0 {
			from = max(0, lines+from)
		}
		at := l.markOf(from)
		l.mu.Unlock()
		if from < at.line {
			return nil, at.line, false, errGone
		}
		if from < lines {
			records, err := l.read(at, size, from, limit)
			if err != nil {
				return nil, from, false, err
			}
			next := from + int64(len(records))
			return records, next, sealed && next == lines, nil
		}
		if sealed {
			return nil, lines, true, nil
		}
		select {
		case <-changed:
		case <-timer.C:
			return nil, from, false, nil
		case <-ctx.Done():
			return nil, from, false, fmt.Errorf("cannot follow a log: %w", context.Cause(ctx))
		}
	}
}

// complete reports whether the log is sealed and the spool will grow no further. The caller holds mu.
func (l *Log) complete() bool {
	return l.sealed && (l.overflow == nil && len(l.batch) == 0 || l.failed != nil)
}

// markOf returns the last mark before a record; the caller holds mu.
func (l *Log) markOf(line int64) mark {
	return l.marks[max(sort.Search(len(l.marks), func(i int) bool { return l.marks[i].line > line })-1, 0)]
}

// Last returns up to n of the last records, excluding those in the overflow.
func (l *Log) Last(n int) []logpath.Record {
	l.mu.Lock()
	_ = l.flushAll()
	from, size := max(0, l.lines-int64(n)), l.size
	at := l.markOf(from)
	l.mu.Unlock()
	records, err := l.read(at, size, from, n)
	if err != nil {
		l.ship.log.Warn("cannot read the end of a log", "attempt", l.attempt, "error", err)
	}
	return records
}

// read returns records from number from on, reading the spool from a mark.
func (l *Log) read(at mark, size, from int64, limit int) ([]logpath.Record, error) {
	var records []logpath.Record
	n, total := at.line, 0
	err := scan(l.file, at.offset, size, func(line []byte, _ int64) (bool, error) {
		if bytes.HasPrefix(line, trailerStart) {
			return true, nil
		}
		if n++; n <= from {
			return true, nil
		}
		r, err := logpath.ParseRecord(line)
		if err != nil {
			return false, err
		}
		records = append(records, r)
		total += len(line)
		return len(records) < limit && total < maxTail, nil
	})
	return records, err
}
