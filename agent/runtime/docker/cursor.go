package docker

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The engine can read a log from a time on, and its records are in the order of
// writing, which is not quite that of their times: each stream takes the time
// before it waits for the file. So a place in a log is a time a few seconds back
// and how many records from that time on were seen. Reading again from the base
// gives the same records in the same order. A clock that goes back makes the
// beginning the only base: what was written since may have times before every
// other. (Missed is only what was written after it went back by more than keep,
// by a reader that was away from before that until the clock had caught up.)
const (
	slot = int64(100 * time.Millisecond)
	keep = int64(3 * time.Second)
)

// place is where a reader stands.
type place struct {
	base  int64 // ns since 1970; 0 is the log's beginning
	seen  int64 // records with times from base on
	total int64 // records since the log's beginning
	// window counts the seen records of each slot, ascending; it is what lets the
	// base move on. stuck is a base that never does.
	window []count
	stuck  bool
}

type count struct{ slot, n int64 }

// pass notes one record as seen.
func (p *place) pass(ns int64) {
	p.total++
	s := ns - ns%slot
	if p.stuck {
		p.seen++
		return
	}
	if p.base == 0 && p.total == 1 {
		// Not the beginning itself: one sees later whether that is still there.
		p.base = max(s-keep, 0)
	}
	if s < p.base {
		// The host's clock was set back. From here on only the beginning is a base
		// of which the count is known.
		*p = place{seen: p.total, total: p.total, stuck: true}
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
		p.window = append(p.window, count{})
		copy(p.window[i+1:], p.window[i:])
		p.window[i] = count{s, 1}
	}
	newest := p.window[len(p.window)-1].slot
	for len(p.window) > 1 && p.window[1].slot <= newest-keep {
		p.seen -= p.window[0].n
		p.window = p.window[1:]
		p.base = p.window[0].slot
	}
}

// resume is called before the first read by a cursor that an earlier agent kept.
// A base that lies ahead of the clock is of before the clock went back.
func (p *place) resume(now time.Time) {
	if p.base > now.UnixNano() {
		*p = place{seen: p.total, total: p.total, stuck: true}
	}
}

// since is the base as the engine wants it.
func (p *place) since() string {
	if p.base == 0 {
		return ""
	}
	return fmt.Sprintf("%d.%09d", p.base/1e9, p.base%1e9)
}

// rewind goes back to the base and returns how many records are to be skipped.
func (p *place) rewind() (skip int64) {
	skip = p.seen
	*p = place{base: p.base, total: p.total - skip, stuck: p.stuck}
	return skip
}

// leap tells whether the engine threw away what lay before the first record that it
// gave from the base on, and then makes that the beginning. All that was seen is
// among what is gone: it was written within twice keep of the base.
func (p *place) leap(first, skip int64) bool {
	s := first - first%slot
	if skip == 0 || p.base == 0 || s <= p.base+2*keep+slot {
		return false
	}
	*p = place{base: s - keep, total: p.total + skip}
	return true
}

// cursor is base.seen.total.
func (p *place) cursor() runtime.Cursor {
	b := make([]byte, 0, 40)
	b = strconv.AppendInt(b, p.base, 10)
	b = strconv.AppendInt(append(b, '.'), p.seen, 10)
	b = strconv.AppendInt(append(b, '.'), p.total, 10)
	return runtime.Cursor(b)
}

func parseCursor(c runtime.Cursor) (place, error) {
	if c == "" {
		return place{}, nil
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
		return place{}, ci.Errorf(ci.Invalid, "%q is not a valid log cursor", c)
	}
	return place{base: n[0], seen: n[1], total: n[2]}, nil
}
