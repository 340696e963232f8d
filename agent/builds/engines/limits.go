package engines

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
)

// allowance is what an engine may use beyond the limits of its step, for dockerd, containerd and BuildKit.
var allowance = ci.Resources{MilliCPU: 500, Memory: 384 << 20, Pids: 256}

// buildGroup is the control group in which dockerd runs the instructions of BuildKit.
const buildGroup = "docker"

// whileLent is the limit of an engine that only moves images for the agent, which should not wait for its CPU.
var whileLent = ci.Resources{Memory: 1 << 30, Pids: allowance.Pids}

// withAllowance returns the limits of a step's engine. A resource that the step does not limit is unlimited, which is zero.
func withAllowance(step ci.Resources) ci.Resources {
	add := func(limit, extra int64) int64 {
		if limit == 0 {
			return 0
		}
		return limit + extra
	}
	return ci.Resources{MilliCPU: add(step.MilliCPU, allowance.MilliCPU), Memory: add(step.Memory, allowance.Memory), Pids: add(step.Pids, allowance.Pids)}
}

// limit sets the engine's limits for what it is doing.
func (k *keeper) limit(ctx context.Context) error {
	attempts := k.all()
	if len(attempts) == 0 && k.status().Lent {
		return k.nest.Limit(ctx, whileLent)
	}
	if len(attempts) == 0 {
		return k.nest.Limit(ctx, allowance)
	}
	// A build that exceeds the limits then fails by itself, and does not take dockerd with it.
	err := k.nest.Share(buildGroup, k.root, attempts[0].Resources)
	if err != nil {
		k.log.Warn("cannot limit the builds", "error", err)
	}
	return k.nest.Limit(ctx, withAllowance(attempts[0].Resources))
}
