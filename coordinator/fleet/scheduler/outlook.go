package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

// sizeMemory is how long before a group's newest suitable host a smaller one still lowers the expected size.
const sizeMemory = time.Hour

// example is one of a group's recent hosts, as it would be if it were new and empty.
type example struct {
	scale.Offer
	host Host
}

// outlook is what a group's recent hosts predict for one step.
type outlook struct {
	// host is the smallest recent host that could run the step, or else the best that the settings allow.
	// It is nil if no host of the group could.
	host *Host
	// proven means that a recent host could run the step, and likely that one could have with a working engine.
	proven bool
	likely bool
	// misses counts the latest consecutive starts that could not. Hosts that booted together count once.
	misses int
	// settling means that a host which has just joined cannot run the step yet, but is expected to. It is no evidence so far.
	settling bool
}

// suits reports whether a new host is expected to take the step.
func (o outlook) suits() bool { return o.misses == 0 && (o.proven || o.settling) }

// promising reports whether a recent host could run the step, or none was tried since the settings were saved.
func (o outlook) promising() bool { return o.likely || o.misses == 0 }

// runs reports whether the host could run the step if it were idle and healthy.
func (h *Host) runs(n *Need) bool {
	foreign := len(n.failed.platforms) > 0 && slices.Contains(n.failed.platforms, platformOf(h.Agent))
	return !foreign && h.matches(n)
}

// serves reports whether the group is meant for the step's tenant and queue.
func (g *group) serves(n *Need) bool {
	inQueue := n.anyQueue() || slices.Contains(g.Queues, n.Queue)
	return inQueue && g.pool.Serves(n.Tenant)
}

func (f *Fleet) outlook(g *group, n *Need) (o outlook) {
	if !g.serves(n) {
		return o
	}
	if g.recent == nil {
		for _, offer := range slices.Backward(g.Offers()) {
			g.recent = append(g.recent, example{Offer: offer, host: f.emptyHost(g, offer)})
		}
	}
	var newestFit, lastMiss *example
	for i := range g.recent {
		e := &g.recent[i]
		h, fault := f.observed(e, n)
		fits := fault == "" && h.runs(n)
		switch {
		case fits && newestFit == nil:
			newestFit = e
			o.host = new(*h)
		case fits && e.Stale == newestFit.Stale && newestFit.Updated.Sub(e.Updated) < sizeMemory:
			o.host.shrinkTo(h)
		case newestFit != nil:
		case f.settlesFor(e, n):
			o.settling = true
			o.likely = true
			o.host = h.repaired(e.EngineDown)
		default:
			if o.host == nil {
				o.host = f.bestHost(g, e, n)
			}
			o.likely = o.likely || h.repaired(e.EngineDown).runs(n)
			separate := lastMiss == nil || e.Updated <= lastMiss.Requested()
			if separate && !e.Stale {
				lastMiss = e
				o.misses++
			}
		}
	}
	o.proven = newestFit != nil
	o.likely = o.likely || o.proven
	return o
}

// bestHost returns the most that a host like the example may offer, or nil if that could not run the step.
func (f *Fleet) bestHost(g *group, e *example, n *Need) *Host {
	best := f.emptyHost(g, e.Best())
	if !best.runs(n) {
		return nil
	}
	return &best
}

func (f *Fleet) settlesFor(e *example, n *Need) bool {
	i, present := f.find(e.Agent)
	return present && f.settles(f.hosts[i]) && f.expected(f.hosts[i]).runs(n)
}

func (f *Fleet) settles(h *Host) bool {
	return h.inService() && f.now.Sub(h.scaled.Joined).Abs() < scale.SettleTime
}

func (h *Host) shrinkTo(other *Host) {
	h.Slots = min(h.Slots, other.Slots)
	h.Free.MilliCPU = min(h.Free.MilliCPU, other.Free.MilliCPU)
	h.Free.Memory = min(h.Free.Memory, other.Free.Memory)
	h.Free.Disk = min(h.Free.Disk, cmp.Or(other.Free.Disk, h.Free.Disk))
}

// observed returns an example with what its agent offers now, if that is in service. The faults of a
// proven host say nothing about new ones.
func (f *Fleet) observed(e *example, n *Need) (h *Host, fault string) {
	i, present := f.find(e.Agent)
	if !present || !f.hosts[i].inService() {
		return &e.host, ""
	}
	live := f.hosts[i]
	onTrial := live.scaled.Unproven && !e.Stale
	if !onTrial && e.host.runs(n) {
		return &e.host, ""
	}
	h = new(e.host)
	h.Agent = new(*h.Agent)
	h.Agent.Executors = live.Agent.Executors
	h.Agent.Capabilities = live.Agent.Capabilities
	h.proxy = live.proxy
	if onTrial {
		fault = live.fault()
	}
	return h, fault
}

func (h *Host) inService() bool {
	return h.scaled != nil && h.scaled.State == scale.Ready && h.Agent.Drain == nil && h.Agent.State != ci.AgentGone
}

func (h *Host) fault() string { return scale.Fault(h.Agent, h.Slots < h.Agent.Slots) }

// expected returns a host as the forecast counts it: one that has just joined is still coming, whatever it lacks so far.
func (f *Fleet) expected(h *Host) *Host {
	if !f.settles(h) {
		return h
	}
	settled := h.repaired(h.Agent.Tags[ci.TagDockerEngine] != "")
	if h.scaled.Unproven && h.fault() != "" {
		settled.Agent.State = ci.AgentReady
		settled.Agent.Refuses = ""
		settled.Agent.Failing = false
		settled.Agent.Stopping = false
	}
	return settled
}

// repaired returns a copy of the host with a working proxy and, if it was down, engine.
func (h *Host) repaired(engineDown bool) *Host {
	r := new(*h)
	r.Agent = new(*h.Agent)
	r.proxy = true
	if engineDown {
		r.Agent.Executors = append(slices.Clone(h.Agent.Executors), ci.ExecutorDocker)
		r.Agent.Capabilities = ci.Capabilities()
	}
	return r
}

// trialDue reports whether a group that does not suit a step may try another host for it.
func (f *Fleet) trialDue(g *group, o outlook) bool {
	// A restore can set cluster time back.
	return o.host != nil && !o.settling && f.now.Sub(g.recent[0].Updated).Abs() >= scale.TrialPause(o.misses)
}

// whyUnfit returns why a group's latest host cannot run a step.
func (f *Fleet) whyUnfit(g *group, n *Need) string {
	h, fault := f.observed(&g.recent[0], n)
	if !h.runs(n) {
		return h.whyNot(n)
	}
	return cmp.Or(fault, h.whyNot(n))
}

func (h *Host) whyNot(n *Need) string {
	s := survey{need: n}
	return cmp.Or(s.explainHost(h).Message, "the step's image does not run on it")
}
