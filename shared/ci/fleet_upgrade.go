package ci

import (
	"fmt"
	"strings"
	"time"
)

// UpgradeState is the state of a rolling upgrade of agents.
type UpgradeState string

// The states of an upgrade. Only a running one starts on more agents.
const (
	UpgradeRunning  UpgradeState = "running"
	UpgradeDone     UpgradeState = "done"
	UpgradeHalted   UpgradeState = "halted" // too many agents failed
	UpgradeCanceled UpgradeState = "canceled"
)

// AgentUpgradeState is the state of one agent in an upgrade.
type AgentUpgradeState string

// The states of one agent's upgrade. AgentAway means that it was skipped: it is unreachable, or there is no binary for its platform.
//
//	waiting ──its turn──> upgrading ──runs the new binary──> upgraded
//	   │                      └──reports an error, or times out──> failed
//	   └──unreachable at its turn──> away
const (
	AgentWaiting   AgentUpgradeState = "waiting"
	AgentUpgrading AgentUpgradeState = "upgrading"
	AgentUpgraded  AgentUpgradeState = "upgraded"
	AgentFailed    AgentUpgradeState = "failed"
	AgentAway      AgentUpgradeState = "away"
)

// Upgrade is a rolling upgrade of agents to a new binary.
type Upgrade struct {
	ID          string
	Version     string
	Program     string // hex sha256 of the binary
	State       UpgradeState
	Reason      string // why it halted
	MaxParallel int
	MaxFailures int
	Agents      []AgentUpgrade
	By          Actor
	At          time.Time // wall
	// Binaries has those for other platforms than that of Program. They are in the bucket.
	Binaries []Binary `json:",omitempty"`
}

// Binary is the program of an upgrade for one platform.
type Binary struct {
	Platform string
	Program  string // hex sha256
}

// AgentUpgrade is the progress of one agent.
type AgentUpgrade struct {
	ID     AgentID
	Name   string
	From   string // its version before
	State  AgentUpgradeState
	Reason string      // why it failed or is skipped; if the agent is waiting, it will be skipped
	Began  ClusterTime // when its turn came
	// Program replaces that of the upgrade for an agent of another platform.
	Program string `json:",omitempty"`
}

// Count returns how many agents are in a state.
func (u *Upgrade) Count(s AgentUpgradeState) int {
	n := 0
	for _, a := range u.Agents {
		if a.State == s {
			n++
		}
	}
	return n
}

// Settle derives a running upgrade's state from those of its agents. It does not change a finished upgrade.
func (u *Upgrade) Settle() {
	if u.State != UpgradeRunning {
		return
	}
	switch {
	case u.Count(AgentFailed) >= u.MaxFailures:
		u.State = UpgradeHalted
		var why []string
		for _, a := range u.Agents {
			if a.State == AgentFailed {
				why = append(why, fmt.Sprintf("agent %s %s", a.Name, a.Reason))
			}
		}
		u.Reason = strings.Join(why, "; ")
	case u.Count(AgentWaiting)+u.Count(AgentUpgrading) == 0:
		u.State = UpgradeDone
	}
}
