package scheduler

import (
	"github.com/slipway-ci/slipway/shared/ci"
)

// obstacle is the reason why a host does not take a step. Values are ordered from least to most severe.
type obstacle int

const (
	noObstacle obstacle = iota

	// The host takes the step once another step has ended.
	noCapacity
	reservedForOther
	cacheInUse

	// The host does not take the step now.
	failedStep // it has failed the step, and another host can be waited for
	unresponsive
	refusingWork
	unhealthyHost
	unavailable // draining, silent or stopping

	// The host cannot run the step.
	notAllowed // host access or a capability is missing, or the pool is reserved
	mismatched
	otherTenant
)

// obstacle decides whether a host takes a step now. Placement, its explanation and the metrics all use it.
// The caller must first call Fleet.setExclusion on the need.
func (f *Fleet) obstacle(n *Need, h *Host) obstacle {
	lasting := f.availability(n, h)
	switch {
	case lasting != noObstacle:
		return lasting
	case f.excludes(n, h):
		return failedStep
	case h.Kept != "" && h.Kept != n.Attempt:
		return reservedForOther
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
	case a.State != ci.AgentReady || a.Stopping || h.barred != "":
		return unavailable
	case a.TakesWork() && f.inBackoff(n, h):
		return unresponsive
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
	case h.mismatch(n, skipFormat) != "":
		return mismatched
	case (n.Host && h.restricts(n)) || h.missingCapability(n) != "" || h.excludedBy(n) != nil:
		return notAllowed
	default:
		return noObstacle
	}
}

// matches reports whether the agent could run the step if it were idle and healthy.
func (h *Host) matches(n *Need) bool { return h.suitability(n) == noObstacle }

// eligible reports whether the host would take the step if it had enough free capacity.
func (f *Fleet) eligible(n *Need, h *Host) bool {
	return f.obstacle(n, h) <= noCapacity && !f.locks.blocks(n, h.Agent.ID)
}
