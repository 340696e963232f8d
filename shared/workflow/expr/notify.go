package expr

import "github.com/slipway-ci/slipway/shared/ci"

// RunFixed is the reference that only the condition of a notification may use.
const RunFixed = "run.fixed"

// ForNotification returns the scope of a notification's condition. It shows the state
// that the run had at the event.
func ForNotification(run *ci.Run, n *ci.Notification) Scope {
	then := *run
	then.State = n.RunState
	s := ForRun(&then, "")
	s.fixed = n.Fixed
	return s
}
