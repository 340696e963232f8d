package scale

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// One in replacedTogether hosts, and at least one, is replaced at a time.
	replacedTogether = 4
	// replacementWait is how long a new host must be healthy before the next old one goes.
	replacementWait = 10 * time.Second

	minBackoff = 10 * time.Second
	maxBackoff = 10 * time.Minute
)

// Forecast is the result of packing the waiting steps into present and possible hosts.
type Forecast struct {
	Demand map[Key]Demand
	// Needed has the IDs of the hosts that waiting steps are packed into.
	Needed map[string]bool
	// InTheWay has the hosts that cannot run a waiting step, and whose place in the maximum a new host needs.
	InTheWay map[string]bool
	// Irreplaceable has the hosts that can run a waiting step which their group's latest host cannot.
	Irreplaceable map[string]bool
	// LastFence changes whenever an agent has run a step, however short.
	LastFence map[ci.AgentID]uint64
}

// Demand is what the waiting steps ask of one group.
type Demand struct {
	Hosts int // further hosts
	Steps int // that wait for its hosts
	Ahead int // further hosts, for steps that will be ready when these have booted
	// Trial asks for one host although the group is not known to help: it is paused, or its latest host cannot run a step.
	Trial bool
	// Unfit is why its latest host cannot run a waiting step that its settings allow.
	Unfit string
	// Instances means that an instance or a job waits for a host of the group, because no other suits it.
	Instances bool
}

// Situation is the input of Decide.
type Situation struct {
	Group        *Group
	Hosts        []Status
	Demand       Demand
	SinceFailure time.Duration
	// Peak is the largest number of hosts that were in use concurrently within the group's idle time.
	Peak  int
	NewID func() string
}

// Backoff returns how long a paused group waits after its latest failure.
func Backoff(failures int) time.Duration {
	return min(minBackoff<<min(max(failures-1, 0), 10), maxBackoff)
}

// Decide returns the changes that one group needs now.
func Decide(s Situation) (changes []Change) {
	var kept []Status
	for _, h := range s.Hosts {
		c, changed := advance(s.Group, h)
		if changed {
			changes = append(changes, c)
		}
		stays := !changed || c.Action == Recover || c.Action == Resume || c.Action == Delay
		if stays && h.Active() && !h.Cordoned {
			kept = append(kept, h)
		}
	}
	// The demand was computed without this failure.
	if slices.ContainsFunc(changes, func(c Change) bool { return c.Failed }) {
		return changes
	}
	changes = append(changes, s.reinstate(kept)...)
	counted := s.withoutLastOutdated(kept)
	// Each of these rules must see the results of the others, so only one retires hosts at a time.
	for _, retired := range [][]Change{s.shrink(counted), s.renew(kept, counted), s.makeRoom(kept)} {
		if len(retired) > 0 {
			return slices.Concat(changes, retired, s.grow(counted))
		}
	}
	return append(changes, s.grow(counted)...)
}

// withoutLastOutdated returns the hosts that count towards the minimum and the spares. The last working host
// from before a refresh does not, so grow starts its replacement first, and shrink stops neither of them.
func (s Situation) withoutLastOutdated(kept []Status) []Status {
	g := s.Group
	old := func(h Status) bool { return h.working() && s.outdated(h) }
	if g.Min+g.Spare == 0 || len(kept) > g.Limit() || count(kept, old) != 1 {
		return kept
	}
	others := slices.DeleteFunc(slices.Clone(kept), func(h Status) bool { return old(h) && !h.pinned() && !h.Irreplaceable })
	if g.Paused && slices.ContainsFunc(others, s.established) { // renew waits, so shrink must see the host
		return kept
	}
	return others
}

func count(hosts []Status, matches func(Status) bool) (n int) {
	for _, h := range hosts {
		if matches(h) {
			n++
		}
	}
	return n
}

// retire stops an empty host, and drains any other.
func (h Status) retire(reason string) Change {
	if h.Occupied() || h.Needed {
		return h.Change(Drain, reason)
	}
	return h.Change(Stop, reason)
}

func (s Situation) outdated(h Status) bool { return h.Generation != s.Group.Generation }

func byUsefulness(hosts []Status) []Status {
	rank := func(h Status) int {
		return slices.Index([]bool{h.Fault != "", h.State == Starting, !h.Occupied(), !h.pinned(), true}, true)
	}
	return slices.SortedStableFunc(slices.Values(hosts), func(a, b Status) int {
		return cmp.Or(rank(a)-rank(b), a.Generation-b.Generation, a.Steps-b.Steps, cmp.Compare(b.IdleFor, a.IdleFor), b.Since.Compare(a.Since))
	})
}

const outdatedReason = "it is older than the group's settings or latest refresh"

// reinstate cancels the drains that a lower maximum has caused, as far as the present maximum allows.
func (s Situation) reinstate(kept []Status) (changes []Change) {
	g := s.Group
	if g.Removing || g.SingleUse {
		return nil
	}
	for _, h := range s.Hosts {
		drains := h.State == Draining && h.Occupied() && h.Has(AboveMaximum)
		usable := h.Fault == "" && !h.departed() && h.Listed != Leaving && !s.outdated(h)
		if drains && usable && len(kept)+len(changes) < g.Max {
			changes = append(changes, h.Change(Reinstate, maximumReason+strconv.Itoa(g.Max)))
		}
	}
	return changes
}

// established reports whether a host is healthy, and has been ready for all of the time that Peak covers.
func (s Situation) established(h Status) bool {
	return h.State == Ready && h.Fault == "" && h.InState >= max(s.Group.Idle, SettleTime)
}

// shrink retires the hosts above the maximum, and the idle ones that neither the minimum nor the spares need.
func (s Situation) shrink(kept []Status) (changes []Change) {
	g := s.Group
	hosts := len(kept)
	// A starting host does not replace a spare that is ready.
	spares := count(kept, func(h Status) bool { return h.spare() && h.State == Ready })
	moving := slices.ContainsFunc(s.Hosts, func(h Status) bool { return h.State == Draining && h.Occupied() && h.Steps == 0 && !h.pinned() })
	// A host that was requested for instances must stay until its proxy runs.
	awaited := s.Demand.Instances || slices.ContainsFunc(s.Hosts, func(h Status) bool { return h.Replaced && h.Occupied() })
	// Caches and earlier failures can spread a light load so that no single host stays idle.
	unneeded := count(kept, s.established) - s.Peak - g.Spare
	for _, h := range byUsefulness(kept) {
		optional := h.State == Ready && hosts > g.Min
		surplus := optional && h.spare() && spares > g.Spare
		idle := h.IdleFor >= g.Idle && (!awaited || h.InState >= SettleTime)
		// Between steps, a working host looks like a spare. If the real one stopped, the next step would start another.
		spareAtPeak := g.Spare > 0 && !g.SingleUse && hosts <= s.Peak+g.Spare
		switch {
		case h.Agent == Ambiguous && !g.Abandon:
			continue
		case g.Removing:
			changes = append(changes, h.Change(Drain, "the group is being removed"))
		case hosts > g.Max && h.Unproven && h.Agent == Silent: // the cloud has replaced it before the lists could show its loss
			changes = append(changes, h.leave(Drain, h.Fault))
		case hosts > g.Max:
			changes = append(changes, h.Change(Drain, maximumReason+strconv.Itoa(g.Max)).Because(AboveMaximum))
		case surplus && idle && h.Fault != "":
			changes = append(changes, h.Fail(Stop, h.Fault))
		case surplus && idle && !spareAtPeak:
			changes = append(changes, h.Change(Stop, fmt.Sprintf("idle for %s", g.Idle)))
		case surplus && unneeded > 0 && s.established(h) && h.IdleFor > 0:
			changes = append(changes, h.Change(Stop, fmt.Sprintf("the group has needed only %s at a time for %s", Plural(s.Peak, "host"), g.Idle)))
		case surplus && s.outdated(h) && !g.Paused:
			changes = append(changes, h.Change(Stop, outdatedReason))
		case surplus && h.Unproven && h.Fault == "" && s.Demand.Unfit != "" && h.IdleFor >= UnhealthyAfter:
			changes = append(changes, h.Change(Stop, "it cannot run the waiting steps"))
		case optional && idle && h.Load == Redundant && !moving:
			changes = append(changes, h.Change(Drain, "it is idle, and its instances fit on other hosts"))
			moving = true
		default:
			continue
		}
		hosts--
		unneeded--
		if h.spare() {
			spares--
		}
	}
	return changes
}

// renew retires outdated hosts, a few at a time. It waits while their replacements fail.
func (s Situation) renew(kept, counted []Status) (changes []Change) {
	g := s.Group
	hasRoom := len(s.Hosts) < g.Max
	if g.Paused && hasRoom {
		return nil
	}
	missing := count(s.Hosts, func(h Status) bool {
		doubtful := h.Unproven && !h.Has(Used) && (h.State != Ready || h.Fault != "" || h.InState < replacementWait)
		return h.State == Starting || h.State == Stopping || (doubtful && !s.outdated(h))
	})
	missing += min(max(s.Demand.Hosts, g.Min-len(counted), g.Spare-count(counted, Status.spare)), max(g.Max-len(s.Hosts), 0))
	draining := count(s.Hosts, func(h Status) bool { return h.State == Draining && s.outdated(h) && !h.pinned() })
	limit := max(len(s.Hosts)/replacedTogether, 1)
	if count(kept, Status.working) == 1 {
		limit = 1
	}
	for _, h := range byUsefulness(kept) {
		if h.State != Ready || !s.outdated(h) || h.pinned() || h.Irreplaceable {
			continue
		}
		unavailable := missing + len(changes)
		if !h.spare() { // an empty host need not wait for another's long step
			unavailable += draining
		}
		useless := h.spare() && h.InTheWay && g.Failure == ""
		if unavailable < limit || useless {
			changes = append(changes, h.retire(outdatedReason))
		}
	}
	return changes
}

// makeRoom retires one host of a full group, so that a host for a waiting step can start.
func (s Situation) makeRoom(kept []Status) []Change {
	inState := func(state State) bool {
		return slices.ContainsFunc(s.Hosts, func(h Status) bool { return h.State == state && !h.pinned() })
	}
	if inState(Starting) || inState(Stopping) {
		return nil
	}
	draining := inState(Draining)
	for _, h := range byUsefulness(kept) {
		helps := h.spare() || !draining
		if h.InTheWay && !h.pinned() && helps {
			return []Change{h.retire("it cannot run a waiting step, and the group is at its maximum")}
		}
	}
	return nil
}

// onTrial reports whether the group must await the outcome of this host before it tries another. A host
// from before the latest failure may hang for the same reason, and does not count.
func (s Situation) onTrial(h Status) bool {
	if h.Round != s.Group.Round || h.Cordoned {
		return false
	}
	inService := h.State == Ready || (h.State == Draining && h.InState <= SettleTime)
	return h.State == Starting || (s.Group.Paused && h.Unproven && inService)
}

// Stranded reports whether a host should go, but has instances for which no host exists or was requested.
func (s Situation) Stranded(h Status) bool {
	shouldGo := s.outdated(h) || h.Cordoned || h.State == Draining
	return shouldGo && h.Load == Immovable && !h.Replaced
}

func (s Situation) settling(h Status) bool {
	return h.Unproven && h.InState < SettleTime && !s.outdated(h)
}

// Unfit returns why the group's hosts are not as its steps or settings require, if that will not change by itself.
func (s Situation) Unfit() string {
	unwanted := func(h Status) bool { return s.outdated(h) || h.InTheWay || h.Cordoned }
	progresses := slices.ContainsFunc(s.Hosts, func(h Status) bool {
		return h.State != Ready || s.settling(h) || (unwanted(h) && !h.pinned())
	})
	full := len(s.Hosts) >= s.Group.Max
	i := slices.IndexFunc(s.Hosts, func(h Status) bool { return unwanted(h) && (full || !s.Stranded(h)) })
	if s.Demand.Unfit != "" || progresses || i < 0 {
		return s.Demand.Unfit
	}
	return fmt.Sprintf("host %s cannot be replaced, because no other host can take its services or volumes: "+
		"raise --max, add a permanent host, or use `slipway service move`", s.Hosts[i].Machine)
}

// grow requests hosts for the demand, the minimum and the spares.
func (s Situation) grow(kept []Status) (changes []Change) {
	g := s.Group
	allowed := g.Limit() - len(s.Hosts)
	trying := slices.ContainsFunc(s.Hosts, s.onTrial)
	if g.Paused {
		if trying || s.SinceFailure < Backoff(g.Failures) {
			return nil
		}
		allowed = min(allowed, 1)
	}
	request := func(n int, reason string) {
		for range min(n, allowed-len(changes)) {
			changes = append(changes, Change{Action: Request, Host: s.NewID(), Reason: reason})
		}
	}
	request(s.Demand.Hosts, "for "+Plural(s.Demand.Steps, "waiting step"))
	request(s.Demand.Ahead, "for "+Plural(s.Demand.Ahead, "step")+" that will soon be ready")
	request(g.Spare-count(kept, Status.spare), "to keep "+Plural(g.Spare, "spare host"))
	request(g.Min-len(kept)-len(changes), fmt.Sprintf("the minimum is %d", g.Min))
	switch {
	case trying || len(changes) > 0:
	case s.Demand.Trial:
		request(1, "to try the group again for waiting steps")
	case g.Paused && slices.ContainsFunc(kept, s.outdated):
		request(1, "to try the group again before more hosts are replaced")
	case !slices.ContainsFunc(kept, s.settling) && slices.ContainsFunc(s.Hosts, s.Stranded):
		request(1, "for the instances of a host that is being replaced")
		if len(changes) > 0 {
			changes[0].Cause = ForInstances
		}
	case s.Demand.Instances && len(kept) == 0:
		request(1, "for an instance that no other host suits")
	}
	return changes
}

// Plural returns a number with its noun.
func Plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
