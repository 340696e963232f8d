package state

import (
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// maxOutputs limits the total bytes of a run's outputs. Steps receive them as environment variables, whose size
	// Linux limits, and every coordinator keeps them in memory.
	maxOutputs = 1 << 20
	// maxArtifacts bounds how many artifacts a run lists: coordinators keep the list.
	maxArtifacts = 10_000
	// maxOverrides bounds the variables that a retry sets, in bytes over all its steps.
	maxOverrides = 4 << 20
)

// withinLimits returns the report without the outputs or artifacts that would exceed the run's limits. Dropping them
// fails a successful attempt, because its dependents would otherwise run without them.
func (o *ReportAttempt) withinLimits(r *ci.Run, a *ci.Attempt) *ReportAttempt {
	if len(o.Outputs) == 0 && len(o.Artifacts) == 0 {
		return o
	}
	size, count := sizeOf(o.Outputs), len(o.Artifacts)
	for _, s := range r.Steps {
		if s.Last() == nil {
			size += sizeOf(s.Outputs) // of an earlier generation, which still counts
		}
		for _, b := range s.Attempts {
			if b != a && b.Generation == s.Generation {
				size += sizeOf(b.Outputs)
				count += len(b.Artifacts)
			}
		}
	}
	c := *o
	if size > maxOutputs && len(o.Outputs) > 0 {
		c.Outputs = map[string]string{}
		c.failOverLimit(ci.ReasonReportedFailure, fmt.Sprintf("cannot store the outputs: this run's steps would have %d KiB, and the limit is %d KiB; pass large values as artifacts", size>>10, maxOutputs>>10))
	}
	if count > maxArtifacts && len(o.Artifacts) > 0 {
		c.Artifacts = []ci.Artifact{}
		c.failOverLimit(ci.ReasonArtifactUpload, fmt.Sprintf("cannot list the artifacts: the steps of this run would have %d, and the limit is %d; pack them into archives", count, maxArtifacts))
	}
	return &c
}

func (o *ReportAttempt) failOverLimit(reason ci.Reason, what string) {
	if o.Outcome == ci.AttemptSucceeded {
		o.Outcome, o.Reason, o.Message = ci.AttemptFailed, reason, what
		return
	}
	o.Message += "; " + what
}

func sizeOf(vars map[string]string) int {
	n := 0
	for k, v := range vars {
		n += len(k) + len(v)
	}
	return n
}
