package supervisor

import (
	"cmp"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/internal/runs/stepshell"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	debugAttachWait = time.Minute
	debugIdleLimit  = 30 * time.Minute
)

// shellUse tracks the shells of a running step, and decides when a debug run ends.
type shellUse struct {
	server  stepshell.Config
	started time.Time // or when this agent process adopted the step

	mu     sync.Mutex
	open   int
	active time.Time // of the last input or output; zero before the first shell
	ended  string    // why the debug run has ended
}

func (u *shellUse) enter() (leave func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.open++
	u.active = time.Now()
	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.open--
	}
}

func (u *shellUse) touch() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.open > 0 {
		u.active = time.Now()
	}
}

// verdict returns the outcome of a debug run that must end now, or nil.
func (u *shellUse) verdict(now time.Time) *Outcome {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case !u.server.Debug:
		return nil
	case u.active.IsZero() && now.Sub(u.started) < debugAttachWait:
		return nil
	case u.active.IsZero():
		u.ended = "no shell was opened within a minute"
	case u.open == 0:
		u.ended = "the shell was closed"
	case now.Sub(u.active) >= debugIdleLimit:
		u.ended = "the shell was idle for 30 minutes"
	default:
		return nil
	}
	return debugOutcome(u.ended)
}

// whyClosed explains a shell that the step has closed.
func (u *shellUse) whyClosed() string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return cmp.Or(u.ended, "the step has finished or was stopped")
}

// debugOutcome is the ordinary end of a debug run, which never passes.
func debugOutcome(message string) *Outcome {
	return &Outcome{State: ci.AttemptCanceled, Reason: ci.ReasonCanceledUser, Message: message}
}
