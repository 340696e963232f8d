package coordinator

import (
	"context"
	"net/http"
	"time"

	"github.com/slipway-ci/slipway/coordinator/builds/registry"
	"github.com/slipway-ci/slipway/coordinator/identity/auth"
	"github.com/slipway-ci/slipway/shared/base/id"
)

// tokenCatchUp bounds a follower's wait for a token that the leader may have just created.
const tokenCatchUp = 2 * time.Second

// wireImages creates the image registry. It must run after wireMetrics.
func (c *coordinator) wireImages(guard *auth.Interceptor) {
	cfg := registry.Config{
		Bucket: c.bucket, Prefix: c.key(""), Source: c.store, Proposer: c.node, Ready: c.checkStarted, CatchUp: c.node.CatchUp,
		Agent: c.dispatch.AgentOf, Archived: c.archive.Archive.Run,
		User: func(r *http.Request, token string) (registry.Caller, error) {
			c.awaitToken(r.Context(), token)
			p, err := guard.Authenticate(r, token)
			return registry.Caller{Actor: p.Actor, Role: p.Role, Tenant: p.Tenant, Access: p.Access}, err
		},
		URLs:  func() []string { return append([]string{c.publicURL(), c.apiURL()}, c.memberURLs()...) },
		Quota: c.cfg.ImageQuota, Retention: c.cfg.ImageRetention, Metrics: c.metricSet, Log: c.cfg.Log,
	}
	if c.cfg.LocalRegistry != nil {
		cfg.LocalAddress = c.cfg.Registry
	}
	c.images = registry.New(cfg)
	if c.cfg.LocalRegistry != nil {
		c.cfg.LocalRegistry(c.images.LocalHandler())
	}
}

func (c *coordinator) awaitToken(ctx context.Context, token string) {
	v, hash := c.store.View(), id.Hash(token)
	if c.node.IsLeader() || v.TokenByHash(hash) != nil || v.Session(hash, time.Now()) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tokenCatchUp)
	defer cancel()
	_ = c.node.CatchUp(ctx) // without a leader, the local state decides
}
