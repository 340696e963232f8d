package scheduler

import (
	"github.com/slipway-ci/slipway/shared/ci"
)

// obstacle is why a host does not take a step. A lower one is nearer to none.
type obstacle int

const (
	noObstacle obstacle = iota

	// The host takes the step once another step has ended.
	noCapacity
	keptForOther
	cacheInUse

	// The host does not take the step now.
	failedStep // it has failed the step, and another host can be waited for
	unanswering
	refusingWork
	unhealthyHost
	unavailable // draining, silent or stopping

	// The host cannot run the step.
	notAllowed // for want of host access or a capability, or because its pool is reserved
	mismatched
	otherTenant
)

// obstacle decides whether a host takes a step now. Placement, its explanation and the metrics
// all use it. The need must have passed through Fleet.narrow.
func (f *Fleet) obstacle(n *Need, h *Host) obstacle {
	lasting := f.availability(n, h)
	switch {
	case lasting != noObstacle:
		return lasting
	case f.shuns(n, h):
		return failedStep
	case h.Kept != "" && h.Kept != n.Attempt:
		return keptForOther
	case !h.fits(n):
		return noCapacity
	case f.locks.blocks(n, h.Agent.ID):
		return cacheInUse
	default:
		return noObstacle
	}
}

// availability is the part of obstacle that depends neither on the host's load nor on other hosts.
func (f *Fleet) availability(n *Need, h *Host) obstacle {
	suitability := h.suitability(n)
	a := h.Agent
	switch {
	case suitability != noObstacle:
		return suitability
	case a.State != ci.AgentReady || a.Stopping:
		return unavailable
	case a.TakesWork() && f.passed(n, h):
		return unanswering
	case a.TakesWork():
		return noObstacle
	case a.HealthCause() != "":
		return unhealthyHost
	default:
		return refusingWork
	}
}

// suitability is the part of obstacle that would remain if the host were empty and healthy.
func (h *Host) suitability(n *Need) obstacle {
	switch {
	case !h.Pool.Serves(n.Tenant):
		return otherTenant
	case h.misses(n, quietly) != "":
		return mismatched
	case (n.Host && h.restricts(n)) || h.lacks(n) != "" || h.excludedBy(n) != nil:
		return notAllowed
	default:
		return noObstacle
	}
}

// matches reports whether the agent could ever run the step, were it empty.
func (h *Host) matches(n *Need) bool { return h.suitability(n) == noObstacle }

// open reports whether capacity is all that the host may lack for the step.
func (f *Fleet) open(n *Need, h *Host) bool {
	return f.obstacle(n, h) <= noCapacity && !f.locks.blocks(n, h.Agent.ID)
}
