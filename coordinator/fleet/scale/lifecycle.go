package scale

import (
	"cmp"
	"fmt"
	"slices"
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

const (
	machineGone = "its machine is gone"
	agentLeft   = "its agent has left"
)

// member is a host with its group.
type member struct {
	Status
	group *Group
}

// transition is a rule for the hosts in one state.
type transition struct {
	from   State
	when   func(member) bool
	action Action // empty leaves the host as it is
	blame  blame
	// reason is the change's text, unless describe returns it.
	reason   string
	describe func(member) string
}

// blame says whether a transition counts as a failure of the group.
type blame int

const (
	never blame = iota
	always
	// ifUnproven is for a host that goes by itself. That is a failed start if it was in service, but not yet proven.
	ifUnproven
)

// transitions are the changes that a host needs whatever the demand is. The first rule that matches decides.
var transitions = []transition{
	{from: Starting, when: member.leaving, action: Stop, blame: always, reason: "it was terminated or taken out of service before its agent joined"},
	{from: Starting, when: member.mayHaveJoined},
	{from: Starting, when: member.leftOver, action: Stop, reason: "it is left over from an earlier request"},
	{from: Starting, when: member.bypassesPause, action: Stop, reason: "it was not requested, and the group is paused"},
	{from: Starting, when: member.missing, action: Stop, blame: always, reason: "it was started, but the driver does not list it"},
	{from: Starting, when: member.shortTooLong, action: Stop, blame: always, describe: member.shortage},
	{from: Starting, when: member.hungBeforeRepair, action: Stop, reason: "the driver's start has not returned, and may have been repaired since"},
	{from: Starting, when: member.timedOut, action: Stop, blame: always, describe: member.timeout},
	// Other hosts take the steps that wait for this one. The call continues, because it may only be slow.
	{from: Starting, when: member.overdue, action: Delay, describe: member.overdueStart},

	{from: Ready, when: member.drainedByUser, action: Stop, reason: "it is drained and empty"},
	{from: Ready, when: member.leaving, action: Drain, blame: ifUnproven, reason: "its machine is being terminated or taken out of service"},
	{from: Ready, when: member.departed, action: Drain, blame: ifUnproven, reason: agentLeft},
	{from: Ready, when: member.vanished, action: Drain, blame: ifUnproven, reason: machineGone},
	{from: Ready, when: member.cordoned},
	{from: Ready, when: member.unhealthy, action: Drain, blame: always, describe: member.fault},
	{from: Ready, when: member.endsPause, action: Resume},
	{from: Ready, when: member.proven, action: Recover},

	{from: Draining, when: member.brokeDuringItsStep, action: Stop, blame: ifUnproven, describe: member.fault},
	{from: Draining, when: member.empty, action: Stop, describe: member.drainReason},
	{from: Draining, when: member.lost, action: Lose, blame: ifUnproven, reason: machineGone},
	{from: Draining, when: member.frozen, action: Lose, describe: member.fault},
	{from: Draining, when: member.endsPause, action: Resume},
	{from: Draining, when: member.proven, action: Recover},

	{from: Stopping, when: member.forgettable, action: Forget},
}

// advance returns the change of the first transition that matches a host, if that has an action.
func advance(g *Group, h Status) (Change, bool) {
	m := member{h, g}
	i := slices.IndexFunc(transitions, func(t transition) bool { return t.from == h.State && t.when(m) })
	if i < 0 || transitions[i].action == "" {
		return Change{}, false
	}
	t := transitions[i]
	if t.describe != nil {
		t.reason = t.describe(m)
	}
	switch t.blame {
	case always:
		return h.Fail(t.action, t.reason), true
	case ifUnproven:
		return h.leave(t.action, t.reason), true
	default:
		return h.Change(t.action, t.reason), true
	}
}

// leave retires a host that goes by itself; see ifUnproven.
func (h Status) leave(action Action, reason string) Change {
	if h.Unproven && h.inService() && !h.Cordoned {
		return h.Fail(action, reason+", before it finished any step")
	}
	return h.Change(action, reason)
}

func (h Status) inService() bool { return h.State == Ready || h.Has(Used) }

func (m member) leaving() bool { return m.Listed == Leaving }

func (m member) missing() bool { return m.UnlistedFor >= missingAfter }

func (m member) mayHaveJoined() bool { return m.Agent == Ambiguous && !m.missing() }

func (m member) leftOver() bool { return m.Adopted && !m.group.SharesJoinToken() }

// bypassesPause is true for a machine with which the cloud has replaced a failed one by itself.
func (m member) bypassesPause() bool { return m.Adopted && m.group.Paused && m.group.Failures > 1 }

func (m member) shortTooLong() bool {
	return m.open() && m.Shortage != "" && m.InState >= min(shortageLimit, m.group.JoinTimeout)
}

func (m member) shortage() string { return m.Shortage }

func (m member) hungBeforeRepair() bool {
	return m.Start == Hung && m.Round != m.group.Round && m.group.Failure == ""
}

func (m member) timedOut() bool { return m.InState >= m.group.JoinTimeout }

func (m member) timeout() string {
	switch {
	case m.Start != NoCall:
		return fmt.Sprintf("the driver's start did not return within %s", m.group.JoinTimeout)
	case m.Machine == "":
		return fmt.Sprintf("no instance was launched within %s", m.group.JoinTimeout)
	}
	return fmt.Sprintf("its agent did not join within %s", m.group.JoinTimeout)
}

func (m member) overdue() bool {
	return m.Start == Hung && m.InState >= OverdueAfter && m.Shortage == ""
}

func (m member) overdueStart() string {
	return fmt.Sprintf("the driver's start of %s has not returned; its time limit is %s", m.Machine, m.group.JoinTimeout)
}

func (m member) cordoned() bool { return m.Cordoned }

func (m member) empty() bool { return !m.Occupied() }

func (m member) drainedByUser() bool { return m.Cordoned && m.empty() }

func (m member) unhealthy() bool { return m.FaultFor >= UnhealthyAfter }

func (m member) broken() bool { return m.departed() || m.Fault != "" }

func (m member) fault() string { return cmp.Or(m.Fault, agentLeft) }

func (m member) settled() bool { return m.inService() && !m.broken() && m.InState >= SettleTime }

func (m member) onProbation() bool { return m.Unproven && m.InState < provenAfter }

func (m member) followsFailure() bool { return m.group.Failure != "" && m.Round == m.group.Round }

func (m member) endsPause() bool { return m.settled() && m.onProbation() && m.followsFailure() }

// proven credits the group with a host that has stayed healthy.
func (m member) proven() bool {
	isNews := m.Unproven || (m.followsFailure() && m.State == Ready)
	return m.settled() && !m.onProbation() && isNews
}

func (m member) brokeDuringItsStep() bool {
	return m.empty() && m.Has(Used) && m.Unproven && m.broken()
}

func (m member) drainReason() string { return m.Reason }

func (m member) lost() bool { return m.vanished() && m.Load != HasVolume }

// frozen is true for a silent host whose instances can run elsewhere. They never report that they have stopped.
func (m member) frozen() bool {
	return m.Agent == Silent && m.unhealthy() && m.Steps == 0 && !m.pinned()
}

func (m member) forgettable() bool {
	// A group's last request stays until the driver knows, or no list would find its machine.
	canceled := m.Machine == "" && (m.Listed == Withdrawn || !m.group.Removing)
	return m.gone() || canceled || m.group.Abandon
}

// gone reports whether a stopping host has no machine. Stops and lists count only once no machine can appear.
func (m member) gone() bool {
	window := m.mayAppearFor()
	stopped := m.Stops.Succeeded && m.Stops.SucceededAfter >= window
	missing := m.Stops.Overdue && min(m.UnlistedFor, m.WatchedFor-window) >= missingAfter
	unlisted := m.Listed == Unlisted || m.Listed == Disproved
	return unlisted && (stopped || missing)
}

// mayAppearFor returns how long a former leader's call of start may still create the machine. A later list finds
// and stops one that comes even later, unless the group has been removed by then.
func (m member) mayAppearFor() time.Duration {
	if m.Returned >= len(m.Tokens) {
		return 0
	}
	if m.group.Removing && len(m.Agents) == 0 {
		return m.group.JoinTimeout
	}
	return min(m.group.JoinTimeout, missingAfter)
}
