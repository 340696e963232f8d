package scale

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// UnhealthyAfter is how long a host may be unhealthy or silent before it is replaced.
	UnhealthyAfter = 3 * time.Minute
	// missingAfter is how long a driver's list may lag behind its machines.
	missingAfter = time.Minute
	// provenAfter is how long a new host must be healthy to clear the group's failures.
	provenAfter = 30 * time.Second

	minBackoff = 10 * time.Second
	maxBackoff = 10 * time.Minute
)

// Forecast is the result of packing the waiting steps into present and possible hosts.
type Forecast struct {
	Demand map[Key]Demand
	// Needed has the IDs of the hosts that waiting steps are packed into.
	Needed map[string]bool
	// LastFence changes whenever an agent has run a step, however short.
	LastFence map[ci.AgentID]uint64
}

// Demand is what the waiting steps ask of one group.
type Demand struct {
	Hosts int // further hosts
	Steps int // that wait for its hosts
	// Trial asks for one host although the group is not known to help: it is paused, or its profile is old.
	Trial bool
}

// Status is what the leader knows about a host. The durations start again with each leader.
type Status struct {
	*Host
	InState time.Duration

	Occupied bool          // it has a step, an instance or a volume
	Needed   bool          // see Forecast.Needed
	IdleFor  time.Duration // since it was last occupied or needed

	Departed  bool   // its agents have left or were removed
	Silent    bool   // none of its agents is connected
	Cordoned  bool   // a user has drained it
	Fault     string // why it is unhealthy or silent
	FaultFor  time.Duration
	Ambiguous bool // an agent that names no instance may be this host's

	Unlisted    bool // the driver's latest list lacks it
	UnlistedFor time.Duration
	Leaving     bool // see Listing.Leaving
	Withdrawn   bool // it never had a machine, and the driver's size no longer includes it
	// StopTried and Stopped mean that a stop had returned, and had succeeded, before that list began.
	StopTried bool
	Stopped   bool
}

// Situation is the input of Decide.
type Situation struct {
	Group        *Group
	Hosts        []Status
	Demand       Demand
	SinceFailure time.Duration
	NewID        func() string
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
		stays := !changed || c.Action == Recover
		if stays && h.Active() && !h.Cordoned {
			kept = append(kept, h)
		}
	}
	// The demand was computed without this failure.
	if slices.ContainsFunc(changes, func(c Change) bool { return c.Failed }) {
		return changes
	}
	return slices.Concat(changes, s.shrink(kept), s.grow(kept))
}

// advance returns the change that a host needs whatever the demand is.
func advance(g *Group, h Status) (Change, bool) {
	switch h.State {
	case Starting:
		return advanceStarting(g, h)
	case Ready:
		return advanceReady(g, h)
	case Draining:
		return h.Change(Stop, h.Reason), !h.Occupied
	default:
		mayAppear := h.Returned < len(h.Tokens) && h.InState < g.JoinTimeout
		confirmed := h.Stopped || (h.StopTried && h.UnlistedFor >= missingAfter)
		gone := h.Unlisted && confirmed && !mayAppear
		// A group's last request stays until the driver knows, or no list would find its machine.
		canceled := h.Machine == "" && (h.Withdrawn || !g.Removing)
		return h.Change(Forget, ""), gone || canceled || g.Abandon
	}
}

func advanceStarting(g *Group, h Status) (Change, bool) {
	switch {
	case h.Leaving:
		return h.Fail(Stop, "it was terminated or taken out of service before its agent joined"), true
	case h.Ambiguous && h.UnlistedFor < missingAfter:
		return Change{}, false
	case h.Adopted && g.Command != "":
		return h.Change(Stop, "it is left over from an earlier request"), true
	case h.UnlistedFor >= missingAfter:
		return h.Fail(Stop, "it was started, but the driver does not list it"), true
	case h.InState >= g.JoinTimeout && h.Machine == "":
		return h.Fail(Stop, fmt.Sprintf("no instance was launched within %s", g.JoinTimeout)), true
	case h.InState >= g.JoinTimeout:
		return h.Fail(Stop, fmt.Sprintf("its agent did not join within %s", g.JoinTimeout)), true
	}
	return Change{}, false
}

func advanceReady(g *Group, h Status) (Change, bool) {
	switch {
	case h.Leaving:
		return h.Change(Drain, "its machine is being terminated or taken out of service"), true
	case h.Departed:
		return h.Change(Drain, "its agent has left"), true
	case h.Silent && h.Unlisted: // a connected agent disproves the list
		return h.Change(Drain, "its machine is gone"), true
	case h.Cordoned:
		return h.Change(Stop, "it is drained and idle"), h.IdleFor >= g.Idle
	case h.FaultFor >= UnhealthyAfter:
		return h.Fail(Drain, h.Fault), true
	case h.Generation != g.Generation && !h.Occupied:
		return h.Change(Stop, "the group's size, queues or tags have changed"), true
	case g.Failures > 0 && h.Round == g.Round && h.Fault == "" && h.InState >= provenAfter:
		return h.Change(Recover, ""), true
	}
	return Change{}, false
}

func (h Status) spare() bool { return !h.Occupied && !h.Needed }

func count(hosts []Status, matches func(Status) bool) (n int) {
	for _, h := range hosts {
		if matches(h) {
			n++
		}
	}
	return n
}

// shrink retires the hosts above the maximum, and the idle ones that neither the minimum nor the spares need.
func (s Situation) shrink(kept []Status) (changes []Change) {
	g := s.Group
	hosts := len(kept)
	// A starting host does not replace a spare that is ready.
	spares := count(kept, func(h Status) bool { return h.spare() && h.State == Ready })
	for _, h := range slices.SortedStableFunc(slices.Values(kept), leastUseful) {
		surplus := h.State == Ready && h.IdleFor >= g.Idle && hosts > g.Min && spares > g.Spare
		switch {
		case h.Ambiguous && !g.Abandon:
			continue
		case g.Removing:
			changes = append(changes, h.Change(Drain, "the group is being removed"))
		case hosts > g.Max:
			changes = append(changes, h.Change(Drain, fmt.Sprintf("the maximum is %d", g.Max)))
		case surplus && h.Fault != "":
			changes = append(changes, h.Fail(Stop, h.Fault))
		case surplus:
			changes = append(changes, h.Change(Stop, fmt.Sprintf("idle for %s", g.Idle)))
		default:
			continue
		}
		hosts--
		spares--
	}
	return changes
}

func leastUseful(a, b Status) int {
	rank := func(h Status) int {
		return slices.Index([]bool{h.Fault != "", h.State == Starting, !h.Occupied, true}, true)
	}
	return cmp.Or(rank(a)-rank(b), cmp.Compare(b.IdleFor, a.IdleFor), b.Since.Compare(a.Since))
}

// grow requests hosts for the demand, the minimum and the spares.
func (s Situation) grow(kept []Status) (changes []Change) {
	g := s.Group
	allowed := g.Limit() - len(s.Hosts)
	// A host from before the latest failure may hang for the same reason, and does not delay the next trial.
	trying := count(kept, func(h Status) bool { return h.State == Starting && h.Round == g.Round }) > 0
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
	request(g.Spare-count(kept, Status.spare), "to keep "+Plural(g.Spare, "spare host"))
	request(g.Min-len(kept)-len(changes), fmt.Sprintf("the minimum is %d", g.Min))
	if s.Demand.Trial && !trying {
		request(1-len(changes), "to try the group again for waiting steps")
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
