package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// InitCluster sets a new cluster's identity. Repeating it with the same ID changes nothing.
type InitCluster struct {
	ID   string
	Seed []byte
}

// Tick advances cluster time while no other command does.
type Tick struct{}

// CreateTenant adds a tenant, or replaces the grants and quota of one.
type CreateTenant struct {
	Tenant ci.Tenant
	New    bool // refuse to replace an existing tenant
}

// CreateToken adds an API token.
type CreateToken struct {
	Token ci.Token
	TTL   time.Duration // in cluster time; 0 never expires
}

// RevokeToken removes an API token.
type RevokeToken struct{ ID ci.TokenID }

// RegisterAgent opens an agent's session. It raises the incarnation, unless the same process is already registered,
// and the caller reads the result from View.Agent. It refuses the name of another live agent. If the boot ID has
// changed, the attempts of the earlier boot are lost.
type RegisterAgent struct {
	Agent   ci.Agent
	Started bool // the process is new, so a pending stop is complete
}

// AgentClash audits an identity conflict between two processes or agents: which one was refused, on what host, and
// which one stays. It changes nothing else.
type AgentClash struct {
	ID      ci.AgentID
	Message string
}

// CheckpointAgents records the last heartbeats of agents. It ignores unknown agents.
type CheckpointAgents struct{ Seen []AgentSeen }

// AgentSeen is the last heartbeat of an agent.
type AgentSeen struct {
	ID   ci.AgentID
	Wall time.Time
}

// AgentSilent flags an agent that stopped answering: it gets no new work.
type AgentSilent struct {
	ID    ci.AgentID
	Heard ci.ClusterTime `cbor:",omitempty"` // time of the last heartbeat, if known, from which the silence counts
}

// DrainAgent stops scheduling new steps on an agent, or changes the deadline and note of its drain.
type DrainAgent struct {
	ID       ci.AgentID
	Note     string
	Deadline time.Duration // time until running steps are canceled; 0 is never
	Stop     bool          // the agent exits once it is idle
	MoveData bool          `json:",omitempty"`
	// Amend keeps the note, deadline and moves of an existing drain where the op gives none.
	Amend bool `json:",omitempty"`
}

// ResumeAgent makes a drained or withdrawn agent schedulable again. It does nothing to other agents.
type ResumeAgent struct{ ID ci.AgentID }

// AgentRefuses records why an agent declines new steps. An empty Why clears the refusal. The op is ignored if the
// session has ended.
type AgentRefuses struct {
	ID          ci.AgentID
	Incarnation uint64
	Why         string

	// Failing and Stopping are the fields of ci.Agent.
	Failing  bool `json:",omitempty"`
	Stopping bool `json:",omitempty"`
}

// LeaveAgent deregisters an agent that has shut down permanently or has been silent for too long. The agent must hold
// no attempts. It can register again while its certificate is valid.
type LeaveAgent struct {
	ID          ci.AgentID
	Incarnation uint64 // of the session that ends; 0 means that of a silent agent
}

// AgentHeard reverses AgentSilent when the agent responds again.
type AgentHeard struct{ ID ci.AgentID }
