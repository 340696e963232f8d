package scheduler

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// loadRules refuse an available host because of its other steps, or because of the other hosts.
var loadRules = []rule{failureRule{}, reservationRule{}, capacityRule{}, cacheLockRule{}, holderRule{}}

// reservationRule refuses a host that is reserved for another attempt.
type reservationRule struct{ keyless }

func (reservationRule) refuses(_ *Fleet, n *Need, h *Host) bool {
	return h.Kept != "" && h.Kept != n.Attempt
}

func (reservationRule) explain(s *survey, h *Host) WhyNot { return capacityRule{}.explain(s, h) }

// capacityRule requires a free slot and free resources. The key of sizeRule covers the resources.
type capacityRule struct{ keyless }

func (capacityRule) refuses(_ *Fleet, n *Need, h *Host) bool { return !h.fits(n) }

func (capacityRule) explain(s *survey, _ *Host) WhyNot {
	var slots int
	var free ci.Resources
	reserved := ""
	for _, host := range slices.Concat(s.hosts[nil], s.hosts[capacityRule{}]) {
		if host.Kept != "" {
			reserved = fmt.Sprintf("; agent %s accepts no other steps until it has capacity for this one", host.Agent.Name)
		}
		slots = max(slots, host.Slots)
		free.MilliCPU = max(free.MilliCPU, host.Free.MilliCPU)
		free.Memory = max(free.Memory, host.Free.Memory)
		free.Disk = max(free.Disk, host.Free.Disk)
	}
	why := WhyNot{Code: ci.WaitAgentsFull, Message: describeFull(s.count(nil, capacityRule{}, reservationRule{}))}
	// An idle host beside a waiting step needs an explanation too.
	if s.count(failureRule{}) > 0 {
		why = s.explain(failureRule{})
	}
	why.Detail = describeShortage(s.need.Resources, slots, free) + reserved
	if s.count(healthRule{}) > 0 {
		why.Detail += "; " + s.explain(healthRule{}).Message
	}
	return why
}

// fits reports whether the agent has enough free capacity for the step.
func (h *Host) fits(n *Need) bool {
	r := n.Resources
	return h.Slots > 0 && r.MilliCPU <= max(h.Free.MilliCPU, 0) && r.Memory <= max(h.Free.Memory, 0) &&
		(r.Disk <= max(h.Free.Disk, 0) || h.Agent.Capacity.Disk == 0)
}

func describeFull(agents int) string {
	if agents == 1 {
		return "the only matching agent is full"
	}
	return fmt.Sprintf("all %d matching agents are full", agents)
}

// describeShortage compares what a step reserves with the most that any host has free.
func describeShortage(want ci.Resources, slots int, free ci.Resources) string {
	needs := "needs a slot"
	has := fmt.Sprintf("; free at best: %d slots", slots)
	add := func(want, free int64, format func(int64) string, suffix string) {
		if want > 0 {
			needs += ", " + format(want) + suffix
			has += ", " + format(free) + suffix
		}
	}
	add(want.MilliCPU, free.MilliCPU, cores, "")
	add(want.Memory, free.Memory, ci.Size, " of memory")
	add(want.Disk, free.Disk, ci.Size, " of disk")
	return needs + has
}

func cores(milliCPU int64) string {
	if milliCPU == 1000 {
		return "1 core"
	}
	return fmt.Sprintf("%g cores", float64(milliCPU)/1000)
}
