package docker

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The engine can only seek in a log by time, and its records are not strictly ordered by time: each
// stream takes its timestamp before it locks the file. A position is therefore a base time a few
// seconds back, plus the number of records read since that time. Reading again from the base
// returns the same records in the same order.
//
// After the clock is set back, new records may predate any base, so the base is pinned to the start
// of the log. Records are missed only if the clock went back by more than reorderWindow, and the
// reader was down from before that until the clock had caught up.
const (
	slotWidth     = int64(100 * time.Millisecond)
	reorderWindow = int64(3 * time.Second)
)

// logPosition is a reader's position in the engine's log.
type logPosition struct {
	base  int64 // ns since 1970; 0 is the log's beginning
	seen  int64 // records with times from base on
	total int64 // records since the log's beginning
	// window counts the records read in each time slot, oldest first, so that base can advance. If
	// pinned is set, base never advances.
	window []slotCount
	pinned bool
}

type slotCount struct{ slot, n int64 }

// advance counts one record, whose timestamp is ns, as read.
func (p *logPosition) advance(ns int64) {
	p.total++
	s := ns - ns%slotWidth
	if p.pinned {
		p.seen++
		return
	}
	if p.base == 0 && p.total == 1 {
		// A nonzero base lets skipRotated detect that the start of the log is gone.
		p.base = max(s-reorderWindow, 0)
	}
	if s < p.base {
		// The host's clock was set back. The count is now known only from the start of the log.
		*p = logPosition{seen: p.total, total: p.total, pinned: true}
		return
	}
	p.seen++
	i := len(p.window)
	for i > 0 && p.window[i-1].slot > s {
		i--
	}
	if i > 0 && p.window[i-1].slot == s {
		p.window[i-1].n++
	} else {
		p.window = append(p.window, slotCount{})
		copy(p.window[i+1:], p.window[i:])
		p.window[i] = slotCount{s, 1}
	}
	newest := p.window[len(p.window)-1].slot
	for len(p.window) > 1 && p.window[1].slot <= newest-reorderWindow {
		p.seen -= p.window[0].n
		p.window = p.window[1:]
		p.base = p.window[0].slot
	}
}

// resume must be called before the first read from a saved cursor. A base in the future means that
// the clock was set back.
func (p *logPosition) resume(now time.Time) {
	if p.base > now.UnixNano() {
		*p = logPosition{seen: p.total, total: p.total, pinned: true}
	}
}

// since formats the base for the engine's "since" parameter.
func (p *logPosition) since() string {
	if p.base == 0 {
		return ""
	}
	return fmt.Sprintf("%d.%09d", p.base/1e9, p.base%1e9)
}

// rewind goes back to the base and returns how many records are to be skipped.
func (p *logPosition) rewind() (skip int64) {
	skip = p.seen
	*p = logPosition{base: p.base, total: p.total - skip, pinned: p.pinned}
	return skip
}

// skipRotated reports whether log rotation has discarded the records before first, the timestamp of
// the first record returned. If so, it moves the position there. Nothing is then left to skip:
// every record already read was within 2*reorderWindow of the base.
func (p *logPosition) skipRotated(first, skip int64) bool {
	s := first - first%slotWidth
	if skip == 0 || p.base == 0 || s <= p.base+2*reorderWindow+slotWidth {
		return false
	}
	*p = logPosition{base: s - reorderWindow, total: p.total + skip}
	return true
}

// cursor encodes the position as "base.seen.total".
func (p *logPosition) cursor() runtime.Cursor {
	b := make([]byte, 0, 40)
	b = strconv.AppendInt(b, p.base, 10)
	b = strconv.AppendInt(append(b, '.'), p.seen, 10)
	b = strconv.AppendInt(append(b, '.'), p.total, 10)
	return runtime.Cursor(b)
}

func parseCursor(c runtime.Cursor) (logPosition, error) {
	if c == "" {
		return logPosition{}, nil
	}
	var n [3]int64
	parts := strings.Split(string(c), ".")
	ok := len(parts) == 3
	for i := 0; ok && i < 3; i++ {
		var err error
		n[i], err = strconv.ParseInt(parts[i], 10, 64)
		ok = err == nil && n[i] >= 0
	}
	if !ok || n[1] > n[2] {
		return logPosition{}, ci.Errorf(ci.Invalid, "%q is not a valid log cursor", c)
	}
	return logPosition{base: n[0], seen: n[1], total: n[2]}, nil
}
