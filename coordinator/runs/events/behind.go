package events

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Behind returns events that follow a cursor, at least one: the rest of the piece
// that it lies in, or the next one. ci.NotFound says that there is none, since the
// bucket was away for too long, or was emptied.
func (a *Archive) Behind(ctx context.Context, epoch uint64, c state.EventCursor) ([]state.PastEvent, error) {
	for ; epoch > 0; epoch-- {
		after := a.folder(epoch)
		if c.Index > 0 {
			after = a.key(epoch, c.Index-1)
		}
		page, err := a.bucket.List(ctx, a.folder(epoch), after)
		if err != nil {
			return nil, err
		}
		for _, o := range page {
			p, err := a.read(ctx, o.Key)
			if err != nil {
				return nil, err
			}
			if c.Before(p.after) {
				break // this epoch began to keep them later
			}
			if events := p.behind(c); len(events) > 0 {
				return events, nil
			}
		}
	}
	return nil, ci.Errorf(ci.NotFound, "there are no events after %s in the bucket", c)
}

func (p piece) behind(c state.EventCursor) []state.PastEvent {
	for i, e := range p.events {
		if c.Before(e.Cursor) {
			return p.events[i:]
		}
	}
	return nil
}
