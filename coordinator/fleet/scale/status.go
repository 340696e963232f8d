package scale

import "time"

// Status is what the leader knows about a host. The durations start again with each leader.
type Status struct {
	*Host
	InState time.Duration

	Steps   int
	Load    Load
	IdleFor time.Duration // since it last had a step or was needed
	// Replaced means that a host was already requested for its instances.
	Replaced bool

	Needed        bool // see Forecast.Needed
	InTheWay      bool // see Forecast.InTheWay
	Irreplaceable bool // see Forecast.Irreplaceable

	Agent    AgentLink
	Cordoned bool   // a user has drained it, or removed its agent
	Fault    string // why it is unhealthy or silent
	FaultFor time.Duration

	Start       StartCall
	Listed      ListEntry
	UnlistedFor time.Duration
	// WatchedFor is the time from this leader's first sight of the host to the latest list.
	WatchedFor time.Duration
	Stops      Stops
}

// Load says what a drain would do to a host's work. A larger value is harder to move.
type Load int

// The loads.
const (
	Empty     Load = iota // it has no step, instance or volume
	Redundant             // its instances, if any, would move to hosts that run in any case
	Movable               // its instances would move, and keep another host running
	Immovable             // no other host can take one of its instances
	HasVolume             // it has data, which neither moves by itself nor may be given up
)

// AgentLink is the state of a host's agents.
type AgentLink int

// The states of agents.
const (
	Connected AgentLink = iota
	Silent              // none of them is connected
	Absent              // none has joined, or they have left or were removed
	Ambiguous           // it has none, but an agent that names no instance may be this host's
)

// StartCall is the state of this leader's call of the driver's start.
type StartCall int

// The states of that call.
const (
	NoCall  StartCall = iota
	Calling           // it has not returned
	Hung              // it takes much longer than the group's others
)

// ListEntry is what the driver's latest list says about a host.
type ListEntry int

// The entries.
const (
	Present   ListEntry = iota // the list has it, or there is no list yet
	Leaving                    // see Listing.Leaving
	Unlisted                   // the list lacks it
	Disproved                  // the list lacks it, but its agent was connected long after the list had dropped it
	Withdrawn                  // it never had a machine, and the driver's size no longer includes it
)

// Stops are the results of the driver's stops of a host, as of the beginning of the latest list.
type Stops struct {
	Overdue   bool // they had been tried for OverdueAfter
	Succeeded bool
	// SucceededAfter is the time from this leader's first sight of the host to the beginning of the latest successful stop.
	SucceededAfter time.Duration
}

// Occupied reports whether the host has a step, an instance or a volume.
func (h Status) Occupied() bool { return h.Load != Empty }

// pinned reports whether a drain would not empty the host.
func (h Status) pinned() bool { return h.Load >= Immovable }

func (h Status) departed() bool { return h.Agent == Absent || h.Agent == Ambiguous }

func (h Status) working() bool { return h.State == Ready && h.Fault == "" }

func (h Status) spare() bool { return !h.Occupied() && !h.Needed }

// vanished reports whether both the agent and the driver show that the machine is gone.
func (h Status) vanished() bool {
	return h.Agent != Connected && h.Listed == Unlisted && h.UnlistedFor >= goneAfter
}

// DisprovesList reports whether the host is connected although the driver has long ceased to list it.
func (h Status) DisprovesList() bool { return h.Agent == Connected && h.UnlistedFor >= missingAfter }
