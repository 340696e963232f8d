package state

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// maxEvents is the number of events to retain. The oldest are dropped a chunk at a time, so the actual count can
// differ by about one chunk.
const (
	maxEvents   = 100_000
	chunkEvents = 1000 // events in a full chunk
)

// EventCursor is the position of an event: the index of the log entry that created it, and a sequence number within
// that, from 0. A reader can resume after it on any member. The zero cursor precedes the oldest retained event.
type EventCursor struct {
	Index uint64
	N     int
}

// String renders the cursor as INDEX.N, the zero cursor as 0.
func (c EventCursor) String() string {
	if c == (EventCursor{}) {
		return "0"
	}
	return strconv.FormatUint(c.Index, 10) + "." + strconv.Itoa(c.N)
}

// Before reports whether c comes before o.
func (c EventCursor) Before(o EventCursor) bool {
	return c.Index < o.Index || c.Index == o.Index && c.N < o.N
}

// ParseEventCursor is the reverse of String.
func ParseEventCursor(text string) (EventCursor, error) {
	if text == "0" {
		return EventCursor{}, nil
	}
	index, n, ok := strings.Cut(text, ".")
	i, err := strconv.ParseUint(index, 10, 63)
	count, nerr := strconv.ParseUint(n, 10, 31)
	if !ok || err != nil || nerr != nil {
		return EventCursor{}, fmt.Errorf("%q is not a cursor: use one from an earlier response, such as 1234.0, or 0 for the oldest retained event", text)
	}
	return EventCursor{Index: i, N: int(count)}, nil
}

// endOf returns a cursor after every possible event of an entry.
func endOf(index uint64) EventCursor { return EventCursor{Index: index, N: 1<<31 - 1} }

// eventBatch is the events of one log entry, which share its time.
type eventBatch struct {
	Index  uint64
	At     time.Time
	Events []ci.Event
}

// eventChunk is a full, immutable segment of the event log.
type eventChunk struct {
	batches []*eventBatch
	count   int // of events
}

// eventLog holds the most recent events. It is append-only, so unlike a table it needs no tree: a view copies the
// slice headers, and an append never changes the elements that a view can see.
//
//	chunks: [oldest 1000] [1000] ... [1000]   tail: batch, batch, ...  <- add
type eventLog struct {
	chunks []*eventChunk // replaced, never edited
	tail   []*eventBatch // only the applying goroutine appends
	tailN  int           // events in tail
	count  int           // total number of events
	gone   EventCursor   // the last one that was dropped
}

// eventsRow precedes the batches in a snapshot.
type eventsRow struct{ Gone EventCursor }

// add appends a copy of an entry's events, and reports whether there were any.
func (l *eventLog) add(index uint64, at time.Time, events []ci.Event) bool {
	if len(events) == 0 {
		return false
	}
	l.put(&eventBatch{Index: index, At: at, Events: slices.Clone(events)})
	return true
}

// put appends a batch. Chunk boundaries depend only on the batches, so a member that started from a snapshot drops
// the same events as the others.
func (l *eventLog) put(b *eventBatch) {
	l.tail = append(l.tail, b)
	l.tailN += len(b.Events)
	l.count += len(b.Events)
	if l.tailN < chunkEvents {
		return
	}
	full := &eventChunk{batches: l.tail, count: l.tailN}
	l.chunks = append(slices.Clip(l.chunks), full)
	l.tail, l.tailN = nil, 0
	for l.count > maxEvents && len(l.chunks) > 1 {
		first := l.chunks[0]
		l.gone = first.last()
		l.chunks, l.count = l.chunks[1:], l.count-first.count
	}
}

// from calls fn for each batch at or after index, until fn returns false.
func (l *eventLog) from(index uint64, fn func(*eventBatch) bool) {
	at, _ := slices.BinarySearchFunc(l.chunks, index, func(c *eventChunk, index uint64) int {
		return cmp.Compare(c.batches[len(c.batches)-1].Index, index)
	})
	for _, c := range l.chunks[at:] {
		if !batchesFrom(c.batches, index, fn) {
			return
		}
	}
	batchesFrom(l.tail, index, fn)
}

func batchesFrom(all []*eventBatch, index uint64, fn func(*eventBatch) bool) bool {
	at, _ := slices.BinarySearchFunc(all, index, func(b *eventBatch, index uint64) int { return cmp.Compare(b.Index, index) })
	for _, b := range all[at:] {
		if !fn(b) {
			return false
		}
	}
	return true
}

// Events calls fn for each retained event after a cursor, oldest first, until fn returns false; see EventsGone. fn
// must not modify the event.
func (v *View) Events(after EventCursor, fn func(c EventCursor, at time.Time, e *ci.Event) bool) {
	v.t.events.from(after.Index, func(b *eventBatch) bool {
		n := 0
		if b.Index == after.Index {
			n = after.N + 1
		}
		for ; n < len(b.Events); n++ {
			if !fn(EventCursor{Index: b.Index, N: n}, b.At, &b.Events[n]) {
				return false
			}
		}
		return true
	})
}

// EventCount returns how many events are kept.
func (v *View) EventCount() int { return v.t.events.count }

// EventsGone returns the cursor of the last dropped event, or the zero cursor if none was dropped.
func (v *View) EventsGone() EventCursor { return v.t.events.gone }

// EventsEnd returns the cursor from which only future events follow.
func (v *View) EventsEnd() EventCursor {
	end := EventCursor{Index: v.Index()}
	v.t.events.from(end.Index, func(b *eventBatch) bool {
		end.N = len(b.Events) - 1
		return true
	})
	if end.Before(v.t.events.gone) {
		return v.t.events.gone
	}
	return end
}
