package scheduler

import (
	"cmp"
	"math"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
)

// group is a group of a pool that scales, as a source of hosts that have not joined yet.
type group struct {
	*scale.Group
	pool   ci.Pool
	recent []example // newest first; the first call of Fleet.outlook sets it
	// coming has the starting hosts that steps can count on, and delayed the requests for which the cloud lacks capacity or start is overdue.
	coming   []*scale.Host
	delayed  []*scale.Host
	starting int // all, including those that are in doubt after a failure
	retiring int
	allowed  int // how many more hosts it may request
	// joined has the agents of its ready hosts that are still unproven.
	joined []ci.AgentID
}

// grade ranks groups by what they declare. Steps prefer a low grade, which leaves shared, tagged and large hosts,
// and those with further queues, to the steps that need them.
type grade struct {
	shared   int // 0 for a tenant's own pool, or 1
	tags     int
	queues   int
	milliCPU int64
	memory   int64
}

func gradeOf(pool ci.Pool, s scale.Shape) grade {
	g := grade{queues: len(s.Queues), milliCPU: cmp.Or(s.MilliCPU, math.MaxInt64), memory: cmp.Or(s.Memory, math.MaxInt64)}
	if pool.Tenant == "" {
		g.shared = 1
	}
	for tag, value := range s.Tags {
		defaultArch := tag == "arch" && value == "amd64"
		if tag != "os" && tag != "zone" && !defaultArch { // these describe ordinary hosts too
			g.tags++
		}
	}
	return g
}

func (g grade) compare(o grade) int {
	return cmp.Or(g.shared-o.shared, g.tags-o.tags, g.queues-o.queues, cmp.Compare(g.milliCPU, o.milliCPU), cmp.Compare(g.memory, o.memory))
}

// readGroups reads the groups in the order in which they are asked for hosts: by grade, and then by name.
func (f *Fleet) readGroups(v *state.View) {
	f.groups = nil
	f.arches.valid = false
	scaling := state.ScalingOf(v)
	for _, row := range scaling.Groups() {
		pool := v.Pool(row.Pool)
		if row.Removing || pool == nil {
			continue
		}
		g := &group{Group: row, pool: *pool, allowed: row.Max}
		for _, h := range scaling.Hosts(row.Key()) {
			g.count(h)
		}
		f.groups = append(f.groups, g)
	}
	slices.SortStableFunc(f.groups, func(a, b *group) int {
		return gradeOf(a.pool, a.Shape).compare(gradeOf(b.pool, b.Shape))
	})
}

func (f *Fleet) emptyHost(g *group, offer scale.Offer) Host {
	a := g.AgentOf(offer)
	if a.TooOld() { // the offer predates an upgrade, and a new host installs the coordinators' binary
		a.Capabilities = append(ci.BaselineCapabilities(), a.Capabilities...)
	}
	return Host{Agent: a, arch: platform.Arch(a), Pool: g.pool, Free: a.Capacity, Slots: a.Slots, hosting: f.hosted[g.Pool], proxy: !offer.ProxyDown}
}

func (g *group) count(h *scale.Host) {
	g.allowed--
	if !h.Active() {
		g.retiring++
	}
	if h.State == scale.Ready && h.Unproven {
		g.joined = append(g.joined, h.Agents...)
	}
	if h.State != scale.Starting {
		return
	}
	g.starting++
	// One failure says little about the hosts that were requested before it.
	trusted := !g.Paused || (g.Failures == 1 && h.Round != g.Round)
	switch {
	case h.Shortage != "":
		g.delayed = append(g.delayed, h)
	case trusted:
		g.coming = append(g.coming, h)
	}
}

// stalled reports whether a further request would probably be delayed too. One overdue start does not show that.
func (g *group) stalled() bool {
	if len(g.delayed) == 1 {
		return !g.delayed[0].InStart()
	}
	return len(g.delayed) > 1
}

// delivers reports whether a host of the group that will take the step is starting, or can be requested.
func (f *Fleet) delivers(g *group, n *Need) bool {
	available := len(g.coming) > 0 || (g.allowed > 0 && !g.Paused)
	return available && f.outlook(g, n).suits()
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

// comparePacking orders two hosts so that scaled hosts can become idle. Permanent hosts come first, and then the lowest
// grade. Its hosts are filled to half of their slots, the busiest first, and beyond that evenly. Filling each one
// completely would slow steps down beside idle hosts, and leave no free slots for the next push.
func comparePacking(a, b *Host) int {
	switch {
	case a.scaled == nil && b.scaled == nil:
		return 0
	case a.scaled == nil:
		return -1
	case b.scaled == nil:
		return 1
	case a.grade != b.grade:
		return a.grade.compare(b.grade)
	}
	return cmp.Or(a.crowding()-b.crowding(), a.Slots-b.Slots, a.scaled.Since.Compare(b.scaled.Since), cmp.Compare(a.scaled.ID, b.scaled.ID))
}

// crowding returns how far above half of its slots one more step would take the host.
func (h *Host) crowding() int { return max(h.Agent.Slots/2-h.Slots+1, 0) }
