package coordinator

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/aws/stacks"
	"github.com/slipway-ci/slipway/shared/service"
)

func (c *coordinator) cloudFormation() *stacks.CloudFormation {
	return stacks.NewCloudFormation(c.bucket, c.cfg.StackRole)
}

func (c *coordinator) cloudFormationIn(ctx context.Context, environment string, account service.AWSAccount) (*stacks.CloudFormation, error) {
	if account.Role == "" {
		return c.cloudFormation(), nil
	}
	cfg, err := c.aws.Config(ctx, environment, account)
	if err != nil {
		return nil, err
	}
	return stacks.InAccount(cfg), nil
}

// reconcileStacks runs on the leader.
func (c *coordinator) reconcileStacks(ctx context.Context) error {
	check := func(ctx context.Context, a service.CloudAccess) error {
		_, err := c.cloudIssuer().Issue(ctx, a)
		return err
	}
	backend := func(ctx context.Context, environment string, account service.AWSAccount) (stacks.Backend, error) {
		return c.cloudFormationIn(ctx, environment, account)
	}
	return (&stacks.Loop{Store: c.store, Proposer: c.node, Backend: backend, CheckAccess: check, Log: c.cfg.Log}).Run(ctx, c.loops)
}
