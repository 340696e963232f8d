package api

import (
	"fmt"
	"math"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// maxStepTime bounds a tenant's limit.
	maxStepTime = 365 * 24 * time.Hour
	// longStep is how long a step runs before the cluster's status names it.
	longStep          = 24 * time.Hour
	maxLongStepsNamed = 5
)

// stepTimeOf returns the limit that a request sets. A request without one keeps the current limit.
func stepTimeOf(q *pb.Quota, current time.Duration) (time.Duration, error) {
	if q == nil || q.MaxStepSeconds == nil {
		return current, nil
	}
	seconds := q.GetMaxStepSeconds()
	inRange := seconds >= 1 && seconds <= maxStepTime.Seconds()
	if seconds != 0 && !inRange {
		return 0, ci.FieldErrorf(ci.Invalid, "max_step_seconds", "the time limit of steps must be from 1 second to 365 days, or 0 for unlimited")
	}
	return time.Duration(math.Round(seconds)) * time.Second, nil
}

// longStepWarnings names the steps that have run for over a day, among those that the caller sees.
func longStepWarnings(v *state.View, sees func(ci.TenantID) bool, now ci.ClusterTime) (warnings []string) {
	for _, id := range state.HeldRuns(v) {
		r := v.Run(id)
		if !sees(r.Tenant) {
			continue
		}
		for _, s := range r.Steps {
			since, working := state.WorkingSince(s.Last())
			if working && now.Sub(since) > longStep {
				warnings = append(warnings, fmt.Sprintf("step %s/%s has run for %d hours; cancel it, or set `slipway tenant quota %s --max-step-time`",
					r.ID, s.ID, int(now.Sub(since).Hours()), r.Tenant))
			}
		}
	}
	more := len(warnings) - maxLongStepsNamed
	if more > 0 {
		warnings = append(warnings[:maxLongStepsNamed], fmt.Sprintf("%d more steps have run for over a day", more))
	}
	return warnings
}
