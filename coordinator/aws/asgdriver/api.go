package asgdriver

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/autoscaling"
	"github.com/aws/aws-sdk-go-v2/service/autoscaling/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/slipway-ci/slipway/coordinator/aws/awsaccess"
	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// API makes the calls for one Auto Scaling group. Its errors are ci.Unavailable only for throttling.
type API struct {
	name string
	// config is called for each request, because sessions expire.
	config func(context.Context) (aws.Config, error)
}

// APIOf returns the API of a group, with its role and region.
func APIOf(access *awsaccess.Client, g *scale.Group) API {
	config := func(ctx context.Context) (aws.Config, error) { return access.PoolConfig(ctx, g.Pool, g.Role, g.Region) }
	return API{name: g.ASG, config: config}
}

// Group is the description of an Auto Scaling group.
type Group struct {
	types.AutoScalingGroup
	at time.Time // by AWS's clock
}

// ARN identifies the group among all accounts and regions.
func (g Group) ARN() string { return aws.ToString(g.AutoScalingGroupARN) }

// Describe returns the group, or an error of kind ci.NotFound.
func (a API) Describe(ctx context.Context) (Group, error) {
	in := &autoscaling.DescribeAutoScalingGroupsInput{AutoScalingGroupNames: []string{a.name}}
	out, err := call(ctx, a, "DescribeAutoScalingGroups", (*autoscaling.Client).DescribeAutoScalingGroups, in)
	if err != nil {
		return Group{}, err
	}
	if len(out.AutoScalingGroups) == 0 {
		return Group{}, ci.Errorf(ci.NotFound, "there is no Auto Scaling group %q in this account and region: check --asg, --aws-region and --aws-role; "+
			"if it was deleted, run `slipway pool unscale --abandon`", a.name)
	}
	return Group{AutoScalingGroup: out.AutoScalingGroups[0], at: serverTime(out.ResultMetadata)}, nil
}

// Activities returns the first page of scaling activities: those in progress, and the most recent.
func (a API) Activities(ctx context.Context) ([]types.Activity, error) {
	in := &autoscaling.DescribeScalingActivitiesInput{AutoScalingGroupName: &a.name}
	out, err := call(ctx, a, "DescribeScalingActivities", (*autoscaling.Client).DescribeScalingActivities, in)
	if err != nil {
		return nil, err
	}
	return out.Activities, nil
}

// Policies returns the names of the enabled scaling policies.
func (a API) Policies(ctx context.Context) (names []string, err error) {
	in := &autoscaling.DescribePoliciesInput{AutoScalingGroupName: &a.name}
	out, err := call(ctx, a, "DescribePolicies", (*autoscaling.Client).DescribePolicies, in)
	if err != nil {
		return nil, err
	}
	for _, policy := range out.ScalingPolicies {
		if policy.Enabled == nil || *policy.Enabled {
			names = append(names, aws.ToString(policy.PolicyName))
		}
	}
	return names, nil
}

// Schedules returns the names of the scheduled actions.
func (a API) Schedules(ctx context.Context) (names []string, err error) {
	in := &autoscaling.DescribeScheduledActionsInput{AutoScalingGroupName: &a.name}
	out, err := call(ctx, a, "DescribeScheduledActions", (*autoscaling.Client).DescribeScheduledActions, in)
	if err != nil {
		return nil, err
	}
	for _, action := range out.ScheduledUpdateGroupActions {
		names = append(names, aws.ToString(action.ScheduledActionName))
	}
	return names, nil
}

// SetCapacity sets the desired capacity, and returns AWS's time.
func (a API) SetCapacity(ctx context.Context, desired int32) (time.Time, error) {
	in := &autoscaling.SetDesiredCapacityInput{AutoScalingGroupName: &a.name, DesiredCapacity: &desired}
	out, err := call(ctx, a, "SetDesiredCapacity", (*autoscaling.Client).SetDesiredCapacity, in)
	if err != nil {
		return time.Time{}, err
	}
	return serverTime(out.ResultMetadata), nil
}

// Protect protects instances from scale-in.
func (a API) Protect(ctx context.Context, instances ...string) error {
	in := &autoscaling.SetInstanceProtectionInput{AutoScalingGroupName: &a.name, InstanceIds: instances, ProtectedFromScaleIn: new(true)}
	_, err := call(ctx, a, "SetInstanceProtection", (*autoscaling.Client).SetInstanceProtection, in)
	return err
}

// terminate makes one attempt, because the call is not idempotent.
func (a API) terminate(ctx context.Context, instance string, decrement bool) error {
	in := &autoscaling.TerminateInstanceInAutoScalingGroupInput{InstanceId: &instance, ShouldDecrementDesiredCapacity: &decrement}
	once := func(o *autoscaling.Options) { o.Retryer = aws.NopRetryer{} }
	_, err := call(ctx, a, "TerminateInstanceInAutoScalingGroup", (*autoscaling.Client).TerminateInstanceInAutoScalingGroup, in, once)
	return err
}

type (
	option                 = func(*autoscaling.Options)
	operation[In, Out any] = func(*autoscaling.Client, context.Context, *In, ...option) (*Out, error)
)

func call[In, Out any](ctx context.Context, a API, name string, op operation[In, Out], in *In, options ...option) (*Out, error) {
	cfg, err := a.config(ctx)
	if err != nil {
		return nil, classify(err)
	}
	out, err := op(autoscaling.NewFromConfig(cfg), ctx, in, options...)
	if err == nil {
		return out, nil
	}
	what := "autoscaling:" + name + " for " + a.name
	if cfg.BaseEndpoint != nil {
		what += " (sent to the cluster's store, which is not Amazon S3)"
	}
	return nil, classify(objectstore.ServiceError(what, err))
}

// classify reserves ci.Unavailable for throttling. In an outage, other groups must take the demand.
func classify(err error) error {
	_, throttled := retry.DefaultThrottleErrorCodes[awsaccess.ErrorCode(err)]
	switch {
	case throttled, statusOf(err) == http.StatusTooManyRequests:
		return ci.Errorf(ci.Unavailable, "%w", err)
	case ci.KindOf(err) == ci.Unavailable:
		return ci.Errorf(ci.Internal, "%w", err)
	}
	return err
}

func statusOf(err error) int {
	answer, ok := errors.AsType[*smithyhttp.ResponseError](err)
	if !ok {
		return 0
	}
	return answer.HTTPStatusCode()
}

// isRejection reports whether a failed call is known to have had no effect.
func isRejection(err error) bool { return statusOf(err)/100 == 4 || ci.KindOf(err) == ci.Unavailable }

// isUnknownInstance matches the message, because AWS has no code for this error.
func isUnknownInstance(err error) bool {
	return awsaccess.ErrorCode(err) == "ValidationError" && strings.Contains(err.Error(), "No managed instance found")
}

// serverTime returns the time of an answer by the clock that also dates the scaling activities.
func serverTime(metadata middleware.Metadata) time.Time {
	at, ok := awsmiddleware.GetServerTime(metadata)
	if !ok {
		return time.Now()
	}
	return at
}
