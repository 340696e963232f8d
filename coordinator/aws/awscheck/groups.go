package awscheck

import (
	"context"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/autoscaling/types"

	"github.com/slipway-ci/slipway/coordinator/aws/asgdriver"
	"github.com/slipway-ci/slipway/coordinator/aws/awsaccess"
	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
)

func (c *Checker) planGroups(v *state.View) (tasks []*task) {
	for _, g := range state.ScalingOf(v).Groups() {
		if g.Kind() == scale.AutoScaling {
			run := func(ctx context.Context, t *task) { c.tryGroup(ctx, t, g) }
			tasks = append(tasks, &task{scope: "pool " + g.Pool, check: "group " + g.Name, identity: coordinators, run: run})
		}
	}
	return tasks
}

// tryGroup writes only values that the Auto Scaling group already has.
func (c *Checker) tryGroup(ctx context.Context, t *task, g *scale.Group) {
	if g.Role != "" {
		c.tryGroupRole(ctx, t, g)
		t.identity = g.Role
	}
	api := asgdriver.APIOf(c.cfg.AWS, g)
	var policies, schedules []string
	var group asgdriver.Group
	t.try("autoscaling:DescribePolicies", "*", func() (err error) {
		policies, err = api.Policies(ctx)
		return err
	})
	t.try("autoscaling:DescribeScheduledActions", "*", func() (err error) {
		schedules, err = api.Schedules(ctx)
		return err
	})
	t.try("autoscaling:DescribeScalingActivities", "*", func() error {
		_, err := api.Activities(ctx)
		return err
	})
	found := t.require("autoscaling:DescribeAutoScalingGroups", "*", func() (err error) {
		group, err = api.Describe(ctx)
		return err
	})
	// If the scaler changes the capacity between these two calls, its next list corrects it.
	t.try("autoscaling:SetDesiredCapacity", group.ARN(), func() error {
		_, err := api.SetCapacity(ctx, aws.ToInt32(group.DesiredCapacity))
		return err
	})
	tryProtection(ctx, t, api, group)
	t.add("autoscaling:TerminateInstanceInAutoScalingGroup", Untried, "it would terminate a host", "`slipway pool show "+g.Pool+"` reports a stop that fails")
	if !found {
		return
	}
	for _, p := range group.Problems(g.Max, policies, schedules) {
		t.add("settings", Fail, g.ASG+": "+p.Found, p.Remedy)
	}
}

// tryGroupRole does not use a cached session, which would hide a change of the trust policy.
func (c *Checker) tryGroupRole(ctx context.Context, t *task, g *scale.Group) {
	request := awsaccess.PoolRequest(g.Pool, g.Role)
	ok := t.require(assumeRole, g.Role, func() error {
		_, err := c.cfg.AWS.AssumeRole(ctx, request)
		return err
	})
	if ok {
		c.tryWithoutExternalID(ctx, t, request)
	}
}

func tryProtection(ctx context.Context, t *task, api asgdriver.API, group asgdriver.Group) {
	const action = "autoscaling:SetInstanceProtection"
	for _, instance := range group.Instances {
		if instance.LifecycleState == types.LifecycleStateInService && aws.ToBool(instance.ProtectedFromScaleIn) {
			t.try(action, group.ARN(), func() error { return api.Protect(ctx, aws.ToString(instance.InstanceId)) })
			return
		}
	}
	t.add(action, Untried, "it needs a protected instance in service", "run the check again while the group has a host")
}
