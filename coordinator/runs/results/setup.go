package results

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// setup identifies the conditions under which a test should always have the same result.
// An attempt whose conditions are not on record is compared only with those that must have shared them.
func (r *Report) setup() string {
	current := r.Attempt.Generation == r.Step.Generation
	switch {
	case r.Attempt.Shell:
		return fmt.Sprintln("shell", r.Run.ID, r.Def.ID, r.Attempt.Number)
	case r.Run.PrecedesCleanRetry(r.Step, r.Attempt), !current && r.followsRetryWithInput():
		return fmt.Sprintln("replaced", r.Run.ID, r.Def.ID, r.Attempt.Generation)
	}
	params, _ := r.Params()
	var env map[string]string
	if current {
		env = r.Step.Override.Env
	}
	return fmt.Sprintf("%q", []any{
		r.Run.Tenant, code(r.Run), fmt.Sprint(r.Run.WorkflowID()), r.Run.Environment, unshardedID(r.Def), params, env,
		r.Run.Vars, r.Def.Env, r.Attempt.ImageDigest, r.Attempt.ServiceDigests, r.Attempt.MissingSecrets, r.Attempt.SecretVersions,
		r.upstreamInput(r.Def, map[string]bool{}),
	})
}

// unshardedID returns the ID that the shards of one matrix combination have in common.
func unshardedID(def *ci.Step) string {
	if def.Variant == nil || def.Variant.Shards == 0 {
		return def.ID
	}
	return strings.TrimSuffix(def.ID, "-"+strconv.Itoa(def.Variant.Shard))
}

// followsRetryWithInput reports whether a retry with variables or parameters may have begun the attempt's generation.
// A later retry erases those from the step, but the run's record of manual input has their time.
func (r *Report) followsRetryWithInput() bool {
	if r.Attempt.Generation <= 1 {
		return false
	}
	var previous time.Time
	for _, a := range r.Step.Attempts {
		if a.Generation < r.Attempt.Generation {
			previous = a.QueuedAt
		}
	}
	return slices.ContainsFunc(r.Run.Manual, func(in ci.ManualInput) bool {
		overrides := in.Kind == ci.InputRetryEnv || in.Kind == ci.InputRetryParams
		return overrides && in.Run == "" && !in.At.Before(previous) && !in.At.After(r.Attempt.QueuedAt)
	})
}

// upstreamInput lists what users had supplied to the direct and indirect needs of a step when the attempt was queued.
func (r *Report) upstreamInput(def *ci.Step, seen map[string]bool) (input []map[string]string) {
	if len(r.Run.Manual) == 0 {
		return nil
	}
	for _, id := range def.Needs {
		need := r.Run.Step(id)
		if seen[id] || need == nil {
			continue
		}
		seen[id] = true
		input = append(input, r.upstreamInput(r.Run.Workflow.Step(id), seen)...)
		if !need.State.Terminal() || need.FinishedAt.After(r.Attempt.QueuedAt) {
			continue
		}
		input = append(input, need.Override.Env, need.Override.Params)
		if len(need.Approvals) > 0 {
			input = append(input, ci.NonDefault(r.Run.Workflow.Step(id).Block.Fields, need.Approvals[0].Fields))
		}
	}
	return slices.DeleteFunc(input, func(values map[string]string) bool { return len(values) == 0 })
}
