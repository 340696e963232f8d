package asgdriver

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/autoscaling/types"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Check returns the group, or all reasons why it cannot scale from zero to maxHosts. It changes nothing.
func (a API) Check(ctx context.Context, maxHosts int) (Group, error) {
	g, err := a.Describe(ctx)
	if err != nil {
		return Group{}, err
	}
	policies, err := a.Policies(ctx)
	if err != nil {
		return Group{}, err
	}
	schedules, err := a.Schedules(ctx)
	if err != nil {
		return Group{}, err
	}
	_, err = a.Activities(ctx) // otherwise a missing permission would show only during a launch
	if err != nil {
		return Group{}, err
	}
	var reasons []string
	for _, p := range g.Problems(maxHosts, policies, schedules) {
		reasons = append(reasons, p.Found+": "+p.Remedy)
	}
	if len(reasons) > 0 {
		return Group{}, ci.Errorf(ci.Invalid, "the Auto Scaling group %s needs changes: %s", a.name, strings.Join(reasons, "; "))
	}
	return g, nil
}

// Problem is a setting with which a group cannot work.
type Problem struct{ Found, Remedy string }

// Problems returns the settings that limit the scaler, or let AWS start or stop instances by itself.
func (g Group) Problems(maxHosts int, policies, schedules []string) (problems []Problem) {
	minSize := aws.ToInt32(g.MinSize)
	maxSize := int(aws.ToInt32(g.MaxSize))
	balancesZones := len(g.AvailabilityZones) > 1 && !g.suspends("AZRebalance")
	for _, rule := range []struct {
		broken        bool
		found, remedy string
	}{
		{aws.ToString(g.Status) != "", "it is being deleted", "use another group"},
		{minSize > 0, fmt.Sprintf("its MinSize is %d", minSize), "set it to 0, and use --min"},
		{maxSize < maxHosts, fmt.Sprintf("its MaxSize is %d", maxSize), fmt.Sprintf("raise it to %d, or lower --max", maxHosts)},
		{!aws.ToBool(g.NewInstancesProtectedFromScaleIn), "AWS may terminate instances that run steps", "set NewInstancesProtectedFromScaleIn"},
		{g.weighted(), "its capacity is not a number of instances", "remove WeightedCapacity and DesiredCapacityType"},
		{len(policies) > 0, "it has scaling policies", "delete or disable " + strings.Join(policies, ", ")},
		{len(schedules) > 0, "it has scheduled actions", "delete " + strings.Join(schedules, ", ")},
		{g.WarmPoolConfiguration != nil, "instances would take steps while they enter its warm pool", "delete the warm pool, and use --spare"},
		{balancesZones, "AWS would launch unneeded instances to balance its zones", "suspend the process AZRebalance"},
		{aws.ToBool(g.CapacityRebalance), "AWS would launch unneeded replacements for spot instances", "turn off CapacityRebalance"},
		{aws.ToInt32(g.MaxInstanceLifetime) > 0, "AWS would try to replace instances that run steps", "set MaxInstanceLifetime to 0"},
		{g.suspends("Launch"), "it cannot launch instances", "resume the process Launch"},
		{g.suspends("Terminate"), "it cannot terminate instances", "resume the process Terminate"},
	} {
		if rule.broken {
			problems = append(problems, Problem{Found: rule.found, Remedy: rule.remedy})
		}
	}
	return problems
}

func (g Group) suspends(process string) bool {
	return slices.ContainsFunc(g.SuspendedProcesses, func(p types.SuspendedProcess) bool { return aws.ToString(p.ProcessName) == process })
}

func (g Group) weighted() bool {
	unit := aws.ToString(g.DesiredCapacityType)
	if unit != "" && unit != "units" {
		return true
	}
	if g.MixedInstancesPolicy == nil || g.MixedInstancesPolicy.LaunchTemplate == nil {
		return false
	}
	return slices.ContainsFunc(g.MixedInstancesPolicy.LaunchTemplate.Overrides, func(o types.LaunchTemplateOverrides) bool {
		weight := aws.ToString(o.WeightedCapacity)
		return weight != "" && weight != "1"
	})
}
