package asgdriver

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/autoscaling/types"
)

// census sorts a group's instances by what they mean for its desired capacity.
type census struct {
	desired int
	staying []string // they count towards desired
	leaving []string // they exist, but do not count
	// unprotected are those of staying that lack protection from scale-in, and can be given it.
	unprotected []string
}

func censusOf(instances []types.Instance, terminated map[string]bool) (c census) {
	for _, instance := range instances {
		id := aws.ToString(instance.InstanceId)
		phase, _, _ := strings.Cut(string(instance.LifecycleState), ":")
		switch phase {
		case "Terminated", "Detached", "Warmed":
			continue
		case "Terminating", "Detaching", "EnteringStandby", "Standby":
			c.leaving = append(c.leaving, id)
			continue
		}
		if terminated[id] {
			c.leaving = append(c.leaving, id)
			continue
		}
		c.staying = append(c.staying, id)
		// AWS refuses the whole call if it names a pending instance.
		if phase == "InService" && !aws.ToBool(instance.ProtectedFromScaleIn) {
			c.unprotected = append(c.unprotected, id)
		}
	}
	return c
}

// refusal returns why the latest launch since a time has failed, or "". An earlier failure does not
// count, because AWS then tries other zones and instance types.
func refusal(activities []types.Activity, since time.Time) (reason string) {
	for _, a := range activities {
		began := aws.ToTime(a.StartTime)
		description := aws.ToString(a.Description)
		if began.Before(since) || !strings.HasPrefix(description, "Launching") {
			continue
		}
		failed := a.StatusCode == types.ScalingActivityStatusCodeFailed || a.StatusCode == types.ScalingActivityStatusCodeCancelled
		switch {
		case failed:
			reason = "AWS cannot launch an instance: " + cmp.Or(aws.ToString(a.StatusMessage), description)
		case began.After(since):
			reason = ""
		}
		since = began
	}
	return reason
}

// isLasting reports whether a launch has failed for a quota or the group's configuration, so that no other zone
// or instance type will help. Activities have no error code.
func isLasting(reason string) bool {
	reason = strings.ToLower(reason)
	mentions := func(phrases ...string) bool {
		return slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(reason, phrase) })
	}
	if mentions("availability zone", "insufficient", "request limit") {
		return false
	}
	return mentions("limit", "exceeded", "quota", "does not exist", "not authorized", "invalid", "not valid")
}
