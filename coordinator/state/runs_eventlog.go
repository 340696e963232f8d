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

// maxEvents is how many events are kept at most. The oldest go a chunk at a time,
// so that there may be as many fewer as that had.
const (
	maxEvents   = 100_000
	chunkEvents = 1000 // a chunk is full with so many
)

// EventCursor is the place of an event: the index of the log entry that made it
// and a count within that, from 0. Whoever holds one goes on behind it, on any
// member. The zero cursor is before the oldest event that is kept.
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

// endOf is behind every event that an entry can have.
func endOf(index uint64) EventCursor { return EventCursor{Index: index, N: 1<<31 - 1} }

// eventBatch is the events of one log entry, which share its time.
type eventBatch struct {
	Index  uint64
	At     time.Time
	Events []ci.Event
}

// eventChunk is a full piece of the log, which never changes again.
type eventChunk struct {
	batches []*eventBatch
	count   int // of events
}

// eventLog is the last events. Unlike a table it only grows at its end, and so
// needs no tree: a view has the slices as they were, and appending never touches
// what a view can see.
//
//	chunks: [oldest 1000] [1000] ... [1000]   tail: batch, batch, ...  <- add
type eventLog struct {
	chunks []*eventChunk // replaced, never edited
	tail   []*eventBatch // appended to; by the one writer alone
	tailN  int           // events in tail
	count  int           // of events in all
	gone   EventCursor   // the last one that was dropped
}

// eventsRow stands before the batches in a snapshot.
type eventsRow struct{ Gone EventCursor }

// add appends what an entry brought and reports whether that is anything. The
// slice is the caller's again afterwards.
func (l *eventLog) add(index uint64, at time.Time, events []ci.Event) bool {
	if len(events) == 0 {
		return false
	}
	l.put(&eventBatch{Index: index, At: at, Events: slices.Clone(events)})
	return true
}

// put appends a batch. Where chunks end follows from the batches alone, so that
// a log that came out of a snapshot drops its oldest when all others do.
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

// from calls fn for each batch from an index on until it returns false.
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

// Events calls fn for each event behind a cursor, from the oldest, until it
// returns false. Events before EventsGone are not there any more. fn must not
// change the event.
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

// EventsGone returns the last event that is not kept any more; the zero cursor
// when all are.
func (v *View) EventsGone() EventCursor { return v.t.events.gone }

// EventsEnd returns a cursor behind every event up to now.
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
