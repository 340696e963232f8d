package state

import "slices"

func init() { addOp[DropEvents](3) }

// DropEvents drops the full pieces of the event log that end at or before To. The
// leader proposes it only for pieces that are in the bucket.
type DropEvents struct{ To EventCursor }

// Name returns "events.drop".
func (*DropEvents) Name() string { return "events.drop" }

func (o *DropEvents) apply(x *tx) error {
	l := &x.t.events
	for len(l.chunks) > 0 && !o.To.Before(l.chunks[0].last()) {
		l.gone, l.count = l.chunks[0].last(), l.count-l.chunks[0].count
		l.chunks = slices.Clone(l.chunks[1:]) // a subslice would keep the piece in memory
	}
	return nil
}

// SurplusEvents returns the end of the last piece that can be dropped while keep events remain.
func (v *View) SurplusEvents(keep int) (to EventCursor, found bool) {
	left := v.t.events.count
	for _, c := range v.t.events.chunks {
		if left -= c.count; left < keep {
			break
		}
		to, found = c.last(), true
	}
	return to, found
}
