package trigger

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxHeldReplies bounds the replies that one link keeps during a rate limit.
const maxHeldReplies = 50

// heldReply is the answer to a command. A new leader does not send it, but the results comment has its summary.
type heldReply struct {
	pull             int
	marker, markdown string
}

// reply posts the answer to a command. During a limit on writes it keeps the answer for later, because
// the deliveries behind the command must not wait.
func (w *worker) reply(ctx context.Context, pull int, marker, markdown string) error {
	r := heldReply{pull, marker, ci.Cut(markdown, forge.MaxTextSize)}
	err := w.post(ctx, r)
	if !ratelimit.OnlyWrites(err) {
		return err
	}
	w.replies = append(w.replies[max(0, len(w.replies)+1-maxHeldReplies):], r)
	return nil
}

// sendReplies posts the held replies in order. It drops one that the forge rejects.
func (w *worker) sendReplies(ctx context.Context) error {
	for len(w.replies) > 0 {
		err := within(ctx, func(ctx context.Context) error { return w.post(ctx, w.replies[0]) })
		if reconcile.Temporary(err) {
			return err
		}
		w.replies = w.replies[1:]
	}
	return nil
}

func (w *worker) post(ctx context.Context, r heldReply) error {
	if w.hosted == nil {
		return forge.ErrInvalid
	}
	_, err := w.hosted.UpsertComment(ctx, w.repo().Name, r.pull, r.marker, r.markdown)
	return err
}
