package coordinator

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/coordinator/aws/cloud"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

func (c *coordinator) cloudIssuer() *cloud.Issuer {
	return &cloud.Issuer{Store: c.bucket, Cluster: c.identity.Cluster, BucketRole: c.cfg.BucketRole, Accounts: c.aws}
}

// createBuckets runs on the leader.
func (c *coordinator) createBuckets(ctx context.Context) error {
	return (&cloud.Buckets{Source: c.store, Proposer: c.node, Issuer: c.cloudIssuer(), Now: c.node.Now, Log: c.cfg.Log}).Run(ctx)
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

// recordCapabilities runs on the leader. With AgentSTS it raises the state format level, below which
// the state cannot say which agents are too old for temporary credentials.
func (c *coordinator) recordCapabilities(ctx context.Context) error {
	for c.cfg.AgentSTS && c.store.View().Level() < state.CapabilityLevel {
		// The op names no agent and changes nothing, but it needs the level.
		if c.checkStarted() == nil {
			if _, err := c.node.Propose(ctx, state.Command{Actor: ci.System, Op: &state.SetCapabilities{}}); err != nil {
				c.cfg.Log.DebugContext(ctx, "cannot record the capabilities of agents yet", "error", err)
			}
		}
		if !retry.Pause(ctx, time.Second) {
			return nil
		}
	}
	return nil
}
