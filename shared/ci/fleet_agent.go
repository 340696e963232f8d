package ci

import "time"

// AgentState is an agent's scheduling state.
type AgentState string

// The agent states. AgentSilent means that the agent's lease has expired; a heartbeat reverses it. AgentGone means
// removed.
const (
	AgentReady    AgentState = "ready"
	AgentDraining AgentState = "draining"
	AgentSilent   AgentState = "silent"
	AgentGone     AgentState = "gone"
)

// Agent is a build host's agent as the cluster knows it.
type Agent struct {
	ID          AgentID
	Name        string
	BootID      string // the kernel's boot ID, which changes when the host reboots
	Incarnation uint64 // raised by every process that registers; older sessions are refused
	Instance    string `json:",omitempty"` // random ID of the process that holds the session
	Version     string
	Queues      []string
	Tags        map[string]string
	Capacity    Resources
	Slots       int // maximum number of concurrent steps
	Executors   []string
	State       AgentState
	Pool        string    // empty is DefaultPool
	Tenant      TenantID  // owner of its pool; empty for a shared pool
	JoinedAt    time.Time // wall
	SeenAt      time.Time // wall, checkpointed
	Seen        ClusterTime
	Refuses     string // why the agent declines new steps; empty if it accepts them
	Drain       *Drain // set while the agent is drained

	// Capabilities are recorded once the cluster has reached level 3.
	Capabilities []Capability `json:",omitempty"`
	// Temporary marks a host that can be terminated at any time. It gets no new volume.
	Temporary bool `json:",omitempty"`

	// Withdrawal is set while the coordinators give the host no work.
	Withdrawal *Withdrawal `json:",omitempty"`
	// Failing means that Refuses is a fault which the agent has found in its host.
	Failing bool `json:",omitempty"`
	// Stopping means that the agent's process has announced its shutdown.
	Stopping bool `json:",omitempty"`
}

// Drain stops the scheduling of new steps on an agent. Running steps continue.
type Drain struct {
	By       Actor
	Note     string
	Since    time.Time   // wall
	Deadline ClusterTime // when running steps are canceled; 0 is never
	Until    time.Time   // Deadline as wall time, for display
	Stop     bool        // the agent exits once it is idle; its next start ends the drain
	// MoveData moves the volumes of the host to other hosts.
	MoveData bool `json:",omitempty"`
}

// Awake returns the state that the agent has while it is responsive: draining or ready.
func (a *Agent) Awake() AgentState {
	if a.Drain != nil {
		return AgentDraining
	}
	return AgentReady
}

// Away reports whether the agent is unavailable: silent or permanently removed.
func (a *Agent) Away() bool { return a.State == AgentSilent || a.State == AgentGone }

// Has reports whether the agent runs the given executor.
func (a *Agent) Has(executor string) bool {
	for _, e := range a.Executors {
		if e == executor {
			return true
		}
	}
	return false
}
