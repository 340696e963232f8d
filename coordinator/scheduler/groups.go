package scheduler

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/internal/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// group is a group of a pool that scales, as a source of hosts that have not joined yet.
type group struct {
	*scale.Group
	// template is an empty host as the group is expected to deliver it, and optimistic is the most that it may deliver.
	template   Host
	optimistic Host
	starting   []*scale.Host
	allowed    int // how many more hosts it may request
}

// readGroups reads the groups in the order in which they are asked for hosts: by declared size, and then by name.
func (f *Fleet) readGroups(v *state.View) {
	f.groups = nil
	scaling := state.ScalingOf(v)
	for _, row := range scaling.Groups() {
		pool := v.Pool(row.Pool)
		if row.Removing || pool == nil {
			continue
		}
		empty := func(a *ci.Agent) Host {
			return Host{Agent: a, Pool: *pool, Free: a.Capacity, Slots: a.Slots, hosting: f.hosted[pool.Name], proxy: true}
		}
		hosts := scaling.Hosts(row.Key())
		g := &group{Group: row, template: empty(row.Template(false)), optimistic: empty(row.Template(true)), allowed: row.Max - len(hosts)}
		g.starting = slices.DeleteFunc(hosts, func(h *scale.Host) bool { return h.State != scale.Starting })
		f.groups = append(f.groups, g)
	}
	compareSizes := func(a, b int64) int { return cmp.Compare(cmp.Or(a, math.MaxInt64), cmp.Or(b, math.MaxInt64)) }
	slices.SortStableFunc(f.groups, func(a, b *group) int {
		return cmp.Or(compareSizes(a.MilliCPU, b.MilliCPU), compareSizes(a.Memory, b.Memory))
	})
}

// suits reports whether a new host of the group is expected to take the step.
func (g *group) suits(n *Need) bool {
	return g.template.matches(n) && !slices.Contains(n.failed.platforms, platformOf(g.template.Agent))
}

// disappoints reports whether most hosts that the group has delivered cannot take the step.
// More of them would only cost money.
func (f *Fleet) disappoints(g *group, n *Need) bool {
	hosts := 0
	useless := 0
	key := g.Key()
	for _, h := range f.hosts {
		current := h.scaled != nil && h.scaled.Group == key && h.scaled.Generation == g.Generation
		if !current {
			continue
		}
		hosts++
		if !h.matches(n) || h.Agent.HealthCause() != "" {
			useless++
		}
	}
	return useless >= 2 && 2*useless > hosts
}

// delivers reports whether a host of the group that will take the step is starting, or can be requested.
func (f *Fleet) delivers(g *group, n *Need) bool {
	return g.suits(n) && !g.Paused && len(g.starting)+max(g.allowed, 0) > 0 && !f.disappoints(g, n)
}

// awaitsNewHost reports whether a step that has failed on all present hosts should wait for a new one.
// After a fault of a host it does so once, so that a mistake in the step does not start host after host.
func (f *Fleet) awaitsNewHost(n *Need) bool {
	likelyFault := len(n.failed.agents) == 1 && n.failed.until > 0 && f.results.suspect(n.failed.agents[0])
	if !likelyFault && len(n.failed.platforms) == 0 {
		return false
	}
	return slices.ContainsFunc(f.groups, func(g *group) bool { return f.delivers(g, n) })
}

// explainGroups adds to the explanation of the present hosts that a host is starting for a step, or why none will.
// overflow means that the steps ahead of it need all the hosts that its groups may have.
func (f *Fleet) explainGroups(n *Need, present WhyNot, overflow bool) WhyNot {
	var suitable, unsuitable *group
	for _, g := range f.groups {
		switch {
		case !g.template.Pool.Serves(n.Tenant):
		case !overflow && f.delivers(g, n) && g.DriverError == "":
			return WhyNot{
				Code: ci.WaitHostStarting, Message: fmt.Sprintf("a host of group %s is starting", g.Key()),
				Detail: "the step takes the first free slot on any matching host",
			}
		case g.suits(n):
			suitable = cmp.Or(suitable, g)
		case unsuitable == nil || slices.Contains(g.Queues, n.Queue):
			unsuitable = g
		}
	}
	if suitable != nil {
		return f.explainNoGrowth(suitable, n, present)
	}
	if unsuitable == nil {
		return present
	}
	denial, _ := unsuitable.template.explainNotAllowed(n)
	why := cmp.Or(unsuitable.template.mismatch(n, fmt.Sprintf), denial.Message, "the step's image does not run on it")
	present.Message += fmt.Sprintf("; group %s starts no host, because a new host could not run the step: %s", unsuitable.Key(), why)
	return present
}

func (f *Fleet) explainNoGrowth(g *group, n *Need, present WhyNot) WhyNot {
	why := WhyNot{Code: ci.WaitScalingFailed, Detail: fmt.Sprintf("`slipway pool show %s` has the details", g.Pool)}
	switch {
	case g.Paused || g.DriverError != "":
		why.Message = fmt.Sprintf("group %s has failed to provide hosts, and keeps trying", g.Key())
	case f.disappoints(g, n):
		why.Message = fmt.Sprintf("group %s starts no more hosts, because those that it has cannot take the step: %s", g.Key(), present.Message)
	default:
		why.Code = ci.WaitGroupAtMax
		why.Message = fmt.Sprintf("group %s has reached its maximum of %s", g.Key(), scale.Plural(g.Max, "host"))
		why.Detail = fmt.Sprintf("an administrator can raise it with `slipway pool scale %s --group %s --max N`", g.Pool, g.Name)
	}
	return why
}

// comparePacking orders two hosts so that scaled hosts can become idle. Permanent hosts come first. Scaled
// hosts are filled to half of their slots, the busiest first, and beyond that evenly. Filling each one
// completely would slow steps down beside idle hosts, and leave no free slots for the next push.
func comparePacking(a, b *Host) int {
	switch {
	case a.scaled == nil && b.scaled == nil:
		return 0
	case a.scaled == nil:
		return -1
	case b.scaled == nil:
		return 1
	}
	return cmp.Or(a.crowding()-b.crowding(), a.Slots-b.Slots, a.scaled.Since.Compare(b.scaled.Since), cmp.Compare(a.scaled.ID, b.scaled.ID))
}

// crowding returns how far above half of its slots one more step would take the host.
func (h *Host) crowding() int { return max(h.Agent.Slots/2-h.Slots+1, 0) }
