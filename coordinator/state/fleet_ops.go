package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// InitCluster names a new cluster; later ones with the same id change nothing.
type InitCluster struct {
	ID   string
	Seed []byte
}

// Tick only advances cluster time, when nothing else does.
type Tick struct{}

// CreateTenant adds a tenant, or replaces the grants and quota of one.
type CreateTenant struct {
	Tenant ci.Tenant
	New    bool // refuse to replace another
}

// CreateToken adds an API token.
type CreateToken struct {
	Token ci.Token
	TTL   time.Duration // of cluster time; 0 is for ever
}

// RevokeToken removes an API token.
type RevokeToken struct{ ID ci.TokenID }

// RegisterAgent opens an agent's session: it raises the incarnation, which the
// caller then reads from View.Agent, unless the same process has it already. The
// name of another agent that is alive is refused. Another boot id than before makes the
// live attempts of the earlier boot lost.
type RegisterAgent struct {
	Agent   ci.Agent
	Started bool // a new process, whose predecessor's stop is done
}

// AgentClash records that two processes, or two agents, want to be one: who was
// refused, where, and who has the place. It changes nothing else.
type AgentClash struct {
	ID      ci.AgentID
	Message string
}

// CheckpointAgents records when agents were last heard. Unknown agents are
// dropped.
type CheckpointAgents struct{ Seen []AgentSeen }

// AgentSeen is the last heartbeat of an agent.
type AgentSeen struct {
	ID   ci.AgentID
	Wall time.Time
}

// AgentSilent flags an agent that stopped answering: it gets no new work.
type AgentSilent struct {
	ID    ci.AgentID
	Heard ci.ClusterTime `cbor:",omitempty"` // when it was last heard, if that is known; its silence counts from there
}

// DrainAgent keeps new steps from an agent, or changes how long and why.
type DrainAgent struct {
	ID       ci.AgentID
	Note     string
	Deadline time.Duration // from now on, until what runs is canceled; 0: never
	Stop     bool          // the agent ends once nothing runs
	MoveData bool          `json:",omitempty" level:"5"`
}

// ResumeAgent gives a drained or withdrawn agent steps again. Any other stays as it is.
type ResumeAgent struct{ ID ci.AgentID }

// AgentRefuses records why an agent takes no new steps by itself, or with an
// empty Why that it does. It is dropped when the session is over.
type AgentRefuses struct {
	ID          ci.AgentID
	Incarnation uint64
	Why         string

	// Failing and Stopping are the fields of ci.Agent.
	Failing  bool `json:",omitempty" level:"6" optional:"true"`
	Stopping bool `json:",omitempty" level:"6" optional:"true"`
}

// LeaveAgent takes an agent off the list that is not coming back: it has ended for
// good, or was silent for too long. It must hold nothing. Its identity stays good for
// as long as its certificate is: should it start again, it is listed anew.
type LeaveAgent struct {
	ID          ci.AgentID
	Incarnation uint64 // of the session that ends; 0 means that of a silent agent
}

// AgentHeard takes the flag of AgentSilent away.
type AgentHeard struct{ ID ci.AgentID }
