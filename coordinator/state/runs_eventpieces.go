package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// EventPiece is a full, immutable segment of the event log. All members have the same segments, so any leader can
// archive them.
type EventPiece struct {
	After EventCursor // the event before its first; the zero cursor where there is none
	Last  EventCursor
	chunk *eventChunk
}

// PastEvent is an archived event.
type PastEvent struct {
	Cursor EventCursor
	At     time.Time
	ci.Event
}

// Each calls fn for each event of the piece, in order. fn must not change it.
func (p EventPiece) Each(fn func(c EventCursor, at time.Time, e *ci.Event)) {
	for _, b := range p.chunk.batches {
		for n := range b.Events {
			fn(EventCursor{Index: b.Index, N: n}, b.At, &b.Events[n])
		}
	}
}

// EventPieces returns the full pieces that end after a cursor, oldest first.
func (v *View) EventPieces(after EventCursor) []EventPiece {
	var out []EventPiece
	before := v.t.events.gone
	for _, c := range v.t.events.chunks {
		last := c.last()
		if after.Before(last) {
			out = append(out, EventPiece{After: before, Last: last, chunk: c})
		}
		before = last
	}
	return out
}

// last is the cursor of a chunk's last event.
func (c *eventChunk) last() EventCursor {
	b := c.batches[len(c.batches)-1]
	return EventCursor{Index: b.Index, N: len(b.Events) - 1}
}
