package ci

import "time"

// AgentState is where an agent stands.
type AgentState string

// The agent states. Silent is a flag of the lease, undone by a heartbeat.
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
	BootID      string // of the kernel; another one means that the host rebooted
	Incarnation uint64 // raised by every process that registers; older sessions are refused
	Instance    string `json:",omitempty"` // of the process that has the session; drawn at its start
	Version     string
	Queues      []string
	Tags        map[string]string
	Capacity    Resources
	Slots       int // steps at once
	Executors   []string
	State       AgentState
	Pool        string    // where it belongs; empty is DefaultPool
	Tenant      TenantID  // whose its pool is; empty for a shared one
	JoinedAt    time.Time // wall
	SeenAt      time.Time // wall, checkpointed
	Seen        ClusterTime
	Refuses     string // why it takes no new steps by itself; empty when it does
	Drain       *Drain // set while it takes none because somebody said so

	// Capabilities are recorded once the cluster has reached level 3.
	Capabilities []Capability `json:",omitempty" level:"3"`
	// Temporary marks a host that can be terminated at any time. It gets no new volume.
	Temporary bool `json:",omitempty" level:"5"`

	// Withdrawal is set while the coordinators give the host no work.
	Withdrawal *Withdrawal `json:",omitempty" level:"6"`
	// Failing means that Refuses is a fault which the agent has found in its host.
	Failing bool `json:",omitempty" level:"6"`
	// Stopping means that the agent's process has announced its shutdown.
	Stopping bool `json:",omitempty" level:"6"`
}

// Drain keeps new steps from an agent; those that run go on.
type Drain struct {
	By       Actor
	Note     string
	Since    time.Time   // wall
	Deadline ClusterTime // what still runs then is canceled; 0: never
	Until    time.Time   // the deadline by the wall clock, for people
	Stop     bool        // the agent ends once nothing runs; its next start ends the drain
	// MoveData moves the volumes of the host to other hosts.
	MoveData bool `json:",omitempty" level:"5"`
}

// Awake is the state of an agent that answers.
func (a *Agent) Awake() AgentState {
	if a.Drain != nil {
		return AgentDraining
	}
	return AgentReady
}

// Away reports whether the agent does not answer: silent, or removed for good.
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
