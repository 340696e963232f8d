package agent

import (
	"errors"
	"time"
)

// errRestart ends an incarnation of the agent after its Docker engine or bucket has changed. So many
// components depend on these that Run recreates them all in the same process. Steps keep running, as across
// any restart.
var errRestart = errors.New("the agent is restarting")

// restartState is the state carried over between the agent's incarnations in one process.
type restartState struct {
	startedAt      time.Time // start of the first incarnation
	hasRegistered  bool      // an earlier incarnation registered with a coordinator
	stopRequested  bool      // a stop order told the agent to exit once idle
	storeChanges   int       // number of recent changes to the bucket or its keys
	storeChangedAt time.Time // time of the latest such change
}

// requestRestart marks the agent as restarting and returns errRestart.
func (a *agent) requestRestart() error {
	a.restarting.Store(true)
	return errRestart
}
