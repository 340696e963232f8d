package ci

import (
	"fmt"
	"strings"
	"time"
)

// UpgradeState is where a roll of a new program through agents stands.
type UpgradeState string

// The states of an upgrade. Only a running one begins with further agents.
const (
	UpgradeRunning  UpgradeState = "running"
	UpgradeDone     UpgradeState = "done"
	UpgradeHalted   UpgradeState = "halted" // too many agents failed
	UpgradeCanceled UpgradeState = "canceled"
)

// AgentUpgradeState is how far one agent of an upgrade is.
type AgentUpgradeState string

// The states of one agent's upgrade:
//
//	waiting ──its turn──> upgrading ──runs the new program──> upgraded
//	   │                      └──says why not, or is late──> failed
//	   └──its turn, and it does not answer──> away
const (
	AgentWaiting   AgentUpgradeState = "waiting"
	AgentUpgrading AgentUpgradeState = "upgrading"
	AgentUpgraded  AgentUpgradeState = "upgraded"
	AgentFailed    AgentUpgradeState = "failed"
	AgentAway      AgentUpgradeState = "away"
)

// Upgrade is one roll of a new program through agents.
type Upgrade struct {
	ID          string
	Version     string
	Program     string // hex sha256
	State       UpgradeState
	Reason      string // why it halted
	MaxParallel int
	MaxFailures int
	Agents      []AgentUpgrade
	By          Actor
	At          time.Time // wall
}

// AgentUpgrade is how far one agent is.
type AgentUpgrade struct {
	ID     AgentID
	Name   string
	From   string // its version before
	State  AgentUpgradeState
	Reason string      // why it failed
	Began  ClusterTime // when its turn came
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

// Settle gives the upgrade the state that follows from those of its agents. One that
// has ended stays so.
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
