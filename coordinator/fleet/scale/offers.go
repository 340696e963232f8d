package scale

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// maxRecent is how many hosts a group remembers.
	maxRecent = 10
	// unknownSlots is the least that an agent has by default.
	unknownSlots = 2
)

// Offer is what one host offered by its own configuration, before the group's Shape. Updated is the time of
// its join. Its field names are stored.
type Offer struct {
	Profile
	Agent ci.AgentID
	Boot  time.Duration // from the request to the join
	// EngineDown and ProxyDown mean that the agent was set up for containers or services, but could not offer them.
	EngineDown bool
	ProxyDown  bool
	// Stale is set when the settings are saved. The offer still shows what a host can do, but no longer what it cannot.
	Stale bool
}

// Requested returns when the host was requested.
func (o Offer) Requested() ci.ClusterTime { return o.Updated.Add(-o.Boot) }

// Learned returns the offers of the recent hosts, oldest first.
func (g *Group) Learned() []Offer {
	if g.Profile != nil {
		return []Offer{{Profile: *g.Profile}}
	}
	return g.Recent
}

// Offers is Learned or, before any host has joined, one assumed offer.
func (g *Group) Offers() []Offer {
	offers := g.Learned()
	if len(offers) > 0 {
		return offers
	}
	assumed := Offer{Stale: true, Profile: Profile{Slots: unknownSlots, Tags: map[string]string{"os": "linux", "arch": "amd64"}}}
	return []Offer{assumed.Best()}
}

// LatestOffer returns the last of Offers.
func (g *Group) LatestOffer() Offer {
	offers := g.Offers()
	return offers[len(offers)-1]
}

// Best returns the most that another host with the same tags may offer.
func (o Offer) Best() Offer {
	o.Capacity = ci.Resources{MilliCPU: unknownSize, Memory: unknownSize}
	o.Executors = []string{ci.ExecutorDocker, ci.ExecutorProcess}
	o.Capabilities = ci.Capabilities()
	o.ProxyDown = false
	return o
}

// AgentOf returns the agent of a new host with this offer.
func (g *Group) AgentOf(o Offer) *ci.Agent {
	a := &ci.Agent{
		Name: "of group " + string(g.Key()), Pool: g.Pool, State: ci.AgentReady, Version: o.Version,
		Slots: o.Slots, Capacity: o.Capacity, Tags: o.Tags, Executors: o.Executors, Capabilities: o.Capabilities,
	}
	g.Apply(a)
	return a
}

// Learn remembers the agent of a new host, which must not have the group's Shape yet.
func (g *Group) Learn(a *ci.Agent, boot time.Duration, now ci.ClusterTime) {
	offer := Offer{Profile: *new(Profile).With(a, now), Agent: a.ID, Boot: max(boot, 0), EngineDown: a.Tags[ci.TagDockerEngine] != ""}
	offers := append(slices.Clone(g.Learned()), offer)
	g.Recent = offers[max(len(offers)-maxRecent, 0):]
	g.Profile = nil
}

// Revise updates a remembered host, whose engine and proxy can start or fail after its join. What a
// proven host loses says nothing about new hosts.
func (g *Group) Revise(h *Host, a *ci.Agent, proxyDown bool) {
	i := slices.IndexFunc(g.Recent, func(o Offer) bool { return o.Agent == a.ID })
	if i < 0 {
		return
	}
	g.Recent = slices.Clone(g.Recent)
	o := &g.Recent[i]
	if h.Unproven {
		o.Executors = nil
		o.Capabilities = nil
	}
	o.Executors = union(o.Executors, a.Executors)
	o.Capabilities = union(o.Capabilities, a.Capabilities)
	o.EngineDown = a.Tags[ci.TagDockerEngine] != ""
	o.ProxyDown = proxyDown && h.Unproven
}

// Inherit keeps what the group knew before its settings were saved. A newly declared size replaces the measured one.
func (g *Group) Inherit(old *Group) {
	g.Recent = slices.Clone(old.Learned())
	for i := range g.Recent {
		o := &g.Recent[i]
		o.Stale = true
		if g.MilliCPU != old.MilliCPU {
			o.Capacity.MilliCPU = cmp.Or(g.MilliCPU, o.Capacity.MilliCPU)
		}
		if g.Memory != old.Memory {
			o.Capacity.Memory = cmp.Or(g.Memory, o.Capacity.Memory)
		}
	}
}

// TrialPause returns how long after its latest join a group tries another host for a step that so many
// consecutive starts could not run. Each of these costs a machine, so it grows faster than Backoff.
func TrialPause(misses int) time.Duration {
	pauses := [...]time.Duration{0, 10 * time.Second, time.Minute, 5 * time.Minute, 30 * time.Minute}
	return pauses[min(misses, len(pauses)-1)]
}
