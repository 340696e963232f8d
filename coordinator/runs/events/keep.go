package events

import (
	"bytes"
	"context"
	"log/slog"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	// retry is the pause after a bucket has failed. The state keeps a hundred
	// pieces, so that there is time.
	retry     = 30 * time.Second
	putWithin = 30 * time.Second
)

// Source is the state as the keeper needs it.
type Source interface {
	View() *state.View
	Watch() *state.Watcher
}

// Keeper puts full pieces into the archive. One runs, with the leader.
type Keeper struct {
	Archive *Archive
	Source  Source
	Log     *slog.Logger
	// MaxEvents is how many events stay in the state once they are in the bucket. With 0
	// the state's own limit applies, and Proposer is not used.
	MaxEvents int
	Proposer  state.Proposer
}

// Run keeps pieces until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	w := k.Source.Watch()
	defer w.Close()
	for have := (*kept)(nil); ; {
		w.Changed() // it only wakes
		var err error
		have, err = k.pass(ctx, k.Source.View(), have)
		wake, again := w.C(), (<-chan time.Time)(nil)
		if err != nil && ctx.Err() == nil {
			k.Log.WarnContext(ctx, "cannot save old events in the bucket; trying again", "error", err)
			wake, again = nil, time.After(retry)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-again:
		case <-wake:
		}
	}
}

// kept is what is known to lie in the bucket.
type kept struct {
	epoch uint64
	to    state.EventCursor   // all pieces up to here
	other map[uint64]struct{} // found there at first, by index
}

// pass puts what is missing, the oldest first.
func (k *Keeper) pass(ctx context.Context, v *state.View, have *kept) (*kept, error) {
	epoch := v.Cluster().Epoch
	if have == nil || have.epoch != epoch {
		found, err := k.Archive.have(ctx, epoch, v.EventsGone().Index)
		if err != nil {
			return nil, err
		}
		have = &kept{epoch: epoch, other: found}
	}
	for _, p := range v.EventPieces(have.to) {
		if _, there := have.other[p.Last.Index]; !there {
			if err := k.Archive.put(ctx, epoch, p); err != nil {
				return have, err
			}
		}
		have.to = p.Last
	}
	if to, found := v.SurplusEvents(k.MaxEvents); found && k.MaxEvents > 0 {
		_, err := k.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: &state.DropEvents{To: to}})
		return have, err
	}
	return have, nil
}

// have lists the pieces of an epoch that end behind an index.
func (a *Archive) have(ctx context.Context, epoch, index uint64) (map[uint64]struct{}, error) {
	found := map[uint64]struct{}{}
	for after := a.key(epoch, index); ; {
		page, err := a.bucket.List(ctx, a.folder(epoch), after)
		if err != nil {
			return nil, err
		}
		for _, o := range page {
			if i, ok := indexOf(o.Key); ok {
				found[i] = struct{}{}
			}
			after = o.Key
		}
		if len(page) < objectstore.ListPage {
			return found, nil
		}
	}
}

func (a *Archive) put(ctx context.Context, epoch uint64, p state.EventPiece) error {
	data, err := encode(p)
	if err != nil {
		return ci.Errorf(ci.Internal, "cannot pack events: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, putWithin)
	defer cancel()
	// Whoever led before may have put it meanwhile: all make the same.
	_, err = a.bucket.Put(ctx, a.key(epoch, p.Last.Index), bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{IfNoneMatch: true})
	if err != nil && ci.KindOf(err) != ci.Conflict {
		return err
	}
	return nil
}
