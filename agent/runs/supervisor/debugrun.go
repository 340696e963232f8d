package supervisor

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepshell"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	debugAttachWait = time.Minute
	debugIdleLimit  = 30 * time.Minute
)

// shellUse tracks the shells of a running step, and decides when a debug run ends.
type shellUse struct {
	server   stepshell.Config
	started  time.Time // or when this agent process adopted the step
	hasAfter bool
	// The step's monitor receives from exits until it closes unwatched.
	exits     chan commandExit
	unwatched chan struct{}

	mu     sync.Mutex
	open   int
	active time.Time // of the last input or output; zero before the first shell
	ended  string    // why the debug run has ended
}

// commandExit asks for the failure of a debug run's command, which is empty for a pass.
type commandExit struct {
	code    int
	failure chan string
}

// acceptShells allows shells in the step until stop is called.
func (w *worker) acceptShells() (stop func()) {
	use := &shellUse{server: w.shellConfig(&w.entry), started: time.Now(), exits: make(chan commandExit), unwatched: make(chan struct{})}
	use.hasAfter = w.entry.Assignment.Step.After != nil
	w.shells.Store(use)
	return func() {
		w.shells.Store(nil)
		close(use.unwatched)
	}
}

// judge passes the exit of a debug run's command to the monitor, which has the step's reports.
func (u *shellUse) judge(ctx context.Context, code int) (failure string, _ error) {
	exit := commandExit{code: code, failure: make(chan string, 1)}
	select {
	case u.exits <- exit:
		return <-exit.failure, nil
	case <-u.unwatched:
		return "", context.Canceled
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// resultLine describes the end of a debug run's command. A step has not passed while its after may still fail.
func (u *shellUse) resultLine(failure string, terminal bool) []byte {
	if failure != "" || !u.hasAfter {
		return stepshell.Verdict(failure, terminal)
	}
	text := "slipway: the command passed; after runs when the shell closes, or now with: sh -e $SLIPWAY_REPORT_DIR/" + afterScript
	if terminal {
		text += "\r"
	}
	return []byte(text + "\n")
}

// commandFailure judges a debug run's command as the original step was judged.
func (m *monitor) commandFailure(ctx context.Context, code int) string {
	if m.w.secrets.isKnown() {
		m.pollReports()
		m.fetchAllReports(ctx)
	}
	o := exitOutcome(runtime.Exit{Code: code}, m.w.entry.Assignment.Step.Debug.Completion, m.final)
	if o.State == ci.AttemptSucceeded {
		return ""
	}
	return o.Message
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
