package coordinator

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/cloud"
)

func (c *coordinator) cloudIssuer() *cloud.Issuer {
	return &cloud.Issuer{Store: c.bucket, Cluster: c.who.Cluster, BucketRole: c.cfg.BucketRole}
}

// createBuckets runs on the leader.
func (c *coordinator) createBuckets(ctx context.Context) error {
	return (&cloud.Buckets{Source: c.store, Proposer: c.node, Issuer: c.cloudIssuer(), Now: c.node.Now, Log: c.cfg.Log}).Run(ctx)
}
