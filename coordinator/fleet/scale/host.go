package scale

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// State is a phase of a host. A host never returns from Stopping, so a driver call that a
// former leader still has in flight cannot stop a host that works.
type State string

// The states, in order. Hosts in all of them count towards the group's maximum.
const (
	Starting State = "starting" // requested; no agent has registered
	Ready    State = "ready"
	Draining State = "draining" // takes no more work
	Stopping State = "stopping" // has no work, and its agents have been removed
)

// Host is the committed intent to have one machine. Its field names are stored.
type Host struct {
	ID    string
	Group Key
	// Machine is the driver's name for it: ID for a program, and for an Auto Scaling group the instance ID, once there is one.
	Machine string
	State   State
	Since   time.Time // of the state
	Reason  string    // for the state
	Cause   Cause     `json:",omitempty"` // read it with Has
	// Adopted marks a machine that the driver listed without a request.
	Adopted bool
	// Generation is the group's at the request. Round is the group's at the request or, later, at the join.
	Generation   int
	Round        int
	RequestRound int            `json:",omitempty"`
	Joined       ci.ClusterTime `json:",omitempty"`
	// Unproven is set from the join until the host has finished a step, or has lasted for provenAfter.
	Unproven bool `json:",omitempty"`
	// Shortage is why a request still has no machine, while the driver keeps trying or its start has not returned.
	Shortage string `json:",omitempty"`

	// Tokens has a join token for each call of the program's start. Only one of them can be used.
	Tokens []ci.TokenID
	// Returned counts the calls that are known to have ended. Another may still create the machine.
	Returned int
	// Agents has more than one entry only if an instance has joined again under a new identity.
	Agents []ci.AgentID
}

// Active reports whether the host takes steps now or once it has joined.
func (h *Host) Active() bool { return h.State == Starting || h.State == Ready }

// Awaited reports whether the driver has yet to deliver the machine of a request.
func (h *Host) Awaited() bool { return h.open() || h.InStart() }

// InStart reports whether a program's start was called for a starting host, and has not returned.
func (h *Host) InStart() bool { return h.State == Starting && len(h.Tokens) > 0 && h.Returned == 0 }

// Fault returns why a host's agent takes no steps although it should, or "".
func Fault(a *ci.Agent, occupied bool) string {
	switch {
	case a.Away():
		return "its agent does not respond"
	case a.HealthCause() != "":
		return "it is unhealthy: " + a.HealthCause()
	case a.Refuses != "" && !occupied: // a disk can be full because of the steps that run
		return "it refuses work: " + a.Refuses
	}
	return ""
}

// IDLength is the length of the random part of a host's ID.
const IDLength = 10

// IDPrefix begins the IDs of a group's hosts. It tells them from those of other groups and clusters
// in a program's list, also when the state has no record of them.
func IDPrefix(cluster string, group Key) string {
	return fmt.Sprintf("slipway-%.5x-", sha256.Sum256([]byte(cluster+"/"+string(group))))
}

// HasPrefix reports whether a name has the form of a host ID with that prefix.
func HasPrefix(name, prefix string) bool {
	random, ok := strings.CutPrefix(name, prefix)
	return ok && len(random) == IDLength && namePattern.MatchString(random)
}

// Action is the kind of a Change.
type Action string

// The actions.
const (
	Request    Action = "request"     // adds a host, unless the group is at its maximum
	Attach     Action = "attach"      // gives a host its Machine, or adopts the machine as a new host
	BeginStart Action = "begin_start" // creates the join token for a call of the program's start
	EndStart   Action = "end_start"   // records that the call has ended
	Drain      Action = "drain"
	Stop       Action = "stop"    // applies only to a host without work or volumes
	Forget     Action = "forget"  // deletes a stopping host
	Recover    Action = "recover" // clears the group's failures, because this host is proven

	// The state skips these below level 7.
	Delay     Action = "delay"     // sets the Shortage of a request
	Resume    Action = "resume"    // ends the group's pause, because this host works so far
	Lose      Action = "lose"      // is Stop for a host without a connected agent or a volume; its steps and instances are given up
	Reinstate Action = "reinstate" // makes a draining host ready again
)

// Change is a step in the life of one host. The state skips it if the host is no longer in the state From.
type Change struct {
	Action Action
	Host   string
	From   State // empty for a new host
	Reason string
	Cause  Cause `json:",omitempty"`
	Failed bool  // the reason is a failure of the group

	Machine   string     // for Attach
	Token     ci.TokenID // for BeginStart
	TokenHash string
}

// Change returns a change of the host in its current state.
func (h *Host) Change(action Action, reason string) Change {
	return Change{Action: action, Host: h.ID, From: h.State, Reason: reason}
}

// Fail is Change for a reason that counts as a failure of the group.
func (h *Host) Fail(action Action, reason string) Change {
	c := h.Change(action, reason)
	c.Failed = true
	return c
}
