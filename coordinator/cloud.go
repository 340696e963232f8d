package coordinator

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/aws/cloud"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

func (c *coordinator) cloudIssuer() *cloud.Issuer {
	return &cloud.Issuer{Store: c.bucket, BucketRole: c.cfg.BucketRole, Accounts: c.aws}
}

// createBuckets runs on the leader.
func (c *coordinator) createBuckets(ctx context.Context) error {
	return (&cloud.Buckets{Source: c.store, Proposer: c.node, Issuer: c.cloudIssuer(), Now: c.node.Now, Log: c.cfg.Log}).Run(ctx, c.loops)
}

func (c *coordinator) openAgentSTS() (err error) {
	if c.cfg.AgentSTS {
		c.agentSTS, err = cloud.NewAgents(cloud.AgentsConfig{Store: c.bucket, Root: c.root, Role: c.cfg.AgentRole, Life: c.cfg.AgentSTSDuration, Log: c.cfg.Log})
	}
	return err
}

func (c *coordinator) issueToAgents(ctx context.Context, pool ci.Pool) (objectstore.Credentials, error) {
	if c.agentSTS == nil {
		return objectstore.Credentials{}, ci.Errorf(ci.Unsupported, "store.agent_sts is off on coordinator %s; use the same setting on all coordinators", c.identity.NodeID)
	}
	return c.agentSTS.Issue(ctx, pool)
}

func (c *coordinator) agentSTSProblem() func() error {
	if c.agentSTS == nil {
		return nil
	}
	return c.agentSTS.Problem
}
