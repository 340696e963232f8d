package scale

import (
	"cmp"
	"fmt"
	"time"
)

// The time limits of a host's states. DESIGN.md of package scaler has the state machine.
const (
	// SettleTime is how long after its join a host may take to start its engine and proxy, and to become healthy.
	SettleTime = 30 * time.Second
	// UnhealthyAfter is how long a host may be unhealthy or silent before it is replaced.
	UnhealthyAfter = 3 * time.Minute
	// OverdueAfter is the least time after which a start or stop that has not returned is a problem of its group.
	OverdueAfter = time.Minute
	// provenAfter is how long a host must last if it finishes no step.
	provenAfter = 5 * time.Minute
	// shortageLimit is how long a request stays open while the cloud lacks capacity.
	shortageLimit = 3 * time.Minute
	// missingAfter is how long a driver's list may lag behind its machines.
	missingAfter = time.Minute
	// goneAfter is how long the lists must lack a silent host. One list can be wrong.
	goneAfter = 5 * time.Second
)

const machineGone = "its machine is gone"

// Status is what the leader knows about a host. The durations start again with each leader.
type Status struct {
	*Host
	InState time.Duration

	Steps    int
	Occupied bool // it has a step, an instance or a volume
	Volume   bool
	Needed   bool          // see Forecast.Needed
	InTheWay bool          // see Forecast.InTheWay
	IdleFor  time.Duration // since it last had a step or was needed
	// Pinned means that a drain would not empty it. Replaced means that a host was already requested for its instances.
	Pinned   bool
	Replaced bool
	// Redundant means that its instances would move to hosts that run in any case.
	Redundant     bool
	Irreplaceable bool // see Forecast.Irreplaceable

	Departed  bool   // its agents have left or were removed
	Silent    bool   // none of its agents is connected
	Cordoned  bool   // a user has drained it, or removed its agent
	Fault     string // why it is unhealthy or silent
	FaultFor  time.Duration
	Ambiguous bool // an agent that names no instance may be this host's

	Calling bool // this leader's call of start has not returned
	Hung    bool // that call takes much longer than the group's others
	// WatchedFor is the time from this leader's first sight of the host to the latest list.
	WatchedFor  time.Duration
	Unlisted    bool // the driver's latest list lacks it
	UnlistedFor time.Duration
	Disproved   bool // its agent was connected long after the list had dropped it
	Leaving     bool // see Listing.Leaving
	Withdrawn   bool // it never had a machine, and the driver's size no longer includes it
	// StopTried means that stops had been tried for OverdueAfter before that list began, and Stopped that one had succeeded.
	StopTried bool
	Stopped   bool
	// StoppedAfter is the time from this leader's first sight of the host to the beginning of the latest successful stop.
	StoppedAfter time.Duration
}

// advance returns the change that a host needs whatever the demand is.
func advance(g *Group, h Status) (Change, bool) {
	switch h.State {
	case Starting:
		return advanceStarting(g, h)
	case Ready:
		return advanceReady(g, h)
	case Draining:
		return advanceDraining(g, h)
	default:
		// A group's last request stays until the driver knows, or no list would find its machine.
		canceled := h.Machine == "" && (h.Withdrawn || !g.Removing)
		return h.Change(Forget, ""), h.gone(g) || canceled || g.Abandon
	}
}

// gone reports whether a stopping host has no machine. Stops and lists count only once no machine can appear.
func (h Status) gone(g *Group) bool {
	window := h.mayAppearFor(g)
	stopped := h.Stopped && h.StoppedAfter >= window
	missing := h.StopTried && min(h.UnlistedFor, h.WatchedFor-window) >= missingAfter
	return h.Unlisted && (stopped || missing)
}

// mayAppearFor returns how long a former leader's call of start may still create the machine. A later list finds
// and stops one that comes even later, unless the group has been removed by then.
func (h Status) mayAppearFor(g *Group) time.Duration {
	if h.Returned >= len(h.Tokens) {
		return 0
	}
	if g.Removing && len(h.Agents) == 0 {
		return g.JoinTimeout
	}
	return min(g.JoinTimeout, missingAfter)
}

func advanceStarting(g *Group, h Status) (Change, bool) {
	repaired := h.Round != g.Round && g.Failure == ""
	switch {
	case h.Leaving:
		return h.Fail(Stop, "it was terminated or taken out of service before its agent joined"), true
	case h.Ambiguous && h.UnlistedFor < missingAfter:
		return Change{}, false
	case h.Adopted && !g.SharesJoinToken():
		return h.Change(Stop, "it is left over from an earlier request"), true
	case h.Adopted && g.Paused && g.Failures > 1: // a cloud that replaces failed machines by itself would bypass the pause
		return h.Change(Stop, "it was not requested, and the group is paused"), true
	case h.UnlistedFor >= missingAfter:
		return h.Fail(Stop, "it was started, but the driver does not list it"), true
	case h.open() && h.Shortage != "" && h.InState >= min(shortageLimit, g.JoinTimeout):
		return h.Fail(Stop, h.Shortage), true
	case h.Hung && repaired:
		return h.Change(Stop, "the driver's start has not returned, and may have been repaired since"), true
	case h.InState < g.JoinTimeout:
		return delayOverdue(g, h)
	case h.Calling:
		return h.Fail(Stop, fmt.Sprintf("the driver's start did not return within %s", g.JoinTimeout)), true
	case h.Machine == "":
		return h.Fail(Stop, fmt.Sprintf("no instance was launched within %s", g.JoinTimeout)), true
	}
	return h.Fail(Stop, fmt.Sprintf("its agent did not join within %s", g.JoinTimeout)), true
}

// delayOverdue lets other hosts take the steps that wait for a hung start. The call continues, because it may only be slow.
func delayOverdue(g *Group, h Status) (Change, bool) {
	overdue := h.Hung && h.InState >= OverdueAfter
	if !overdue || h.Shortage != "" {
		return Change{}, false
	}
	return h.Change(Delay, fmt.Sprintf("the driver's start of %s has not returned; its time limit is %s", h.Machine, g.JoinTimeout)), true
}

func advanceReady(g *Group, h Status) (Change, bool) {
	switch {
	case h.Cordoned && !h.Occupied:
		return h.Change(Stop, "it is drained and empty"), true
	case h.Leaving:
		return h.leave(Drain, "its machine is being terminated or taken out of service"), true
	case h.Departed:
		return h.leave(Drain, "its agent has left"), true
	case h.vanished():
		return h.leave(Drain, machineGone), true
	case h.Cordoned:
		return Change{}, false
	case h.FaultFor >= UnhealthyAfter:
		return h.Fail(Drain, h.Fault), true
	}
	return prove(g, h)
}

func advanceDraining(g *Group, h Status) (Change, bool) {
	// The instances of a frozen host never report that they have stopped.
	frozen := h.Silent && h.FaultFor >= UnhealthyAfter && h.Steps == 0 && !h.Pinned
	broken := h.Departed || h.Fault != ""
	switch {
	case !h.Occupied && h.Reason == Used && h.Unproven && broken:
		return h.leave(Stop, cmp.Or(h.Fault, "its agent has left")), true
	case !h.Occupied:
		return h.Change(Stop, h.Reason), true
	case h.vanished() && !h.Volume:
		return h.leave(Lose, machineGone), true
	case frozen:
		return h.Change(Lose, h.Fault), true
	case h.Reason == Used:
		return prove(g, h)
	}
	return Change{}, false
}

// vanished reports whether both the agent and the driver show that the machine is gone.
func (h Status) vanished() bool {
	disconnected := h.Silent || h.Departed
	return disconnected && h.UnlistedFor >= goneAfter && !h.Disproved
}

// DisprovesList reports whether the host is connected although the driver has long ceased to list it.
func (h Status) DisprovesList() bool {
	return !h.Silent && !h.Departed && h.UnlistedFor >= missingAfter
}

// leave retires a host that goes by itself. That is a failed start if the host was in service but not yet proven.
func (h Status) leave(action Action, reason string) Change {
	inService := h.State == Ready || h.Reason == Used
	if h.Unproven && inService && !h.Cordoned {
		return h.Fail(action, reason+", before it finished any step")
	}
	return h.Change(action, reason)
}

// prove credits the group with a host that stays healthy.
func prove(g *Group, h Status) (Change, bool) {
	if h.Fault != "" || h.Departed || h.InState < SettleTime {
		return Change{}, false
	}
	followsFailure := g.Failure != "" && h.Round == g.Round
	if h.Unproven && h.InState < provenAfter {
		return h.Change(Resume, ""), followsFailure
	}
	return h.Change(Recover, ""), h.Unproven || (followsFailure && h.State == Ready)
}
