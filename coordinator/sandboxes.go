package coordinator

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/delivery/sandbox"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// sandboxes returns the leader's loop for the sandboxes of pull requests.
func (c *coordinator) sandboxes() *sandbox.Leader {
	return &sandbox.Leader{
		Store: c.store, Proposer: c.node, Releases: c.pipelines, Archived: c.archive.Archive.Run, Log: c.cfg.Log,
		Promote: func(ctx context.Context, k service.Key, r *service.Release, key string) error {
			_, err := c.pipelines.Request(ctx, pipeline.Request{Key: k, Via: promotion.ViaSandbox, NewRelease: r, Actor: ci.System, IdempotencyKey: key})
			return err
		},
	}
}

// retryPromotion serves /retry for the promotion of a sandbox.
func (c *coordinator) retryPromotion(ctx context.Context, p *promotion.Promotion, by ci.Actor, key string) error {
	req, err := pipeline.RetryOf(c.store.View(), p)
	if err != nil {
		return err
	}
	req.Actor = by
	req.IdempotencyKey = key
	_, err = c.pipelines.Request(ctx, req)
	return err
}
