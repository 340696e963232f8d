package coordinator

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/internal/stacks"
	"github.com/slipway-ci/slipway/shared/service"
)

func (c *coordinator) cloudFormation() *stacks.CloudFormation {
	return stacks.NewCloudFormation(c.bucket, c.cfg.StackRole)
}

// reconcileStacks runs on the leader.
func (c *coordinator) reconcileStacks(ctx context.Context) error {
	check := func(ctx context.Context, a service.CloudAccess) error {
		_, err := c.cloudIssuer().Issue(ctx, a)
		return err
	}
	return (&stacks.Loop{Store: c.store, Proposer: c.node, Backend: c.cloudFormation(), CheckAccess: check, Log: c.cfg.Log}).Run(ctx)
}
