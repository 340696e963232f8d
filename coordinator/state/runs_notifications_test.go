package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// notifyingRun returns the ops that create a run whose workflow notifies of the events.
func notifyingRun(t *testing.T, id ci.RunID, steps int, events ...ci.NotifyEvent) []Op {
	t.Helper()
	w := &ci.Workflow{Name: "notify", Notify: []ci.NotifyTarget{{Kind: ci.NotifySlack, Address: "#ci", Secret: "s", Events: events, If: "true"}}}
	for i := range steps {
		w.Steps = append(w.Steps, ci.Step{ID: fmt.Sprint("s", i)})
	}
	hash, parts, err := PackWorkflow(w)
	if err != nil {
		t.Fatal(err)
	}
	return []Op{&parts[0], &CreateRun{Run: ci.Run{ID: id, Tenant: "default", WorkflowHash: hash}}}
}

// notificationOps is an entry of the golden log, whose cluster time is one minute.
func notificationOps(t *testing.T) []Op {
	id := fmt.Sprintf("01notify-%010x0000", time.Minute.Milliseconds())
	return append(notifyingRun(t, "01notify", 1, ci.NotifyRunFinished),
		&EndStep{Run: "01notify", Step: "s0", Generation: 1, State: ci.StepFailed},
		&SetRun{Run: "01notify", State: ci.RunFailed},
		&RecordNotification{ID: id, State: ci.NotificationPending, Matched: true, Status: 500, Error: "e", Wait: time.Second},
		&RetryNotification{ID: id},
	)
}

func TestNotificationsFollowTheRun(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, op := range notifyingRun(t, "r", 2, ci.NotifyRunStarted, ci.NotifyRunBlocked, ci.NotifyRunFinished, ci.NotifyStepFailed) {
		w.must(op)
	}
	w.pass("r", "s0")
	w.must(&SetRun{Run: "r", State: ci.RunBlocked})
	w.must(&SetRun{Run: "r", State: ci.RunRunning})
	w.fail("r", "s1")
	w.must(&SetRun{Run: "r", State: ci.RunFailed})
	for _, op := range w.unarchiveOps(w.archive("r")) { // the return from the archive is not an event
		w.must(op)
	}
	w.must(&RetryRun{Run: "r", Mode: RetryFailed})
	w.pass("r", "s1")
	w.must(&SetRun{Run: "r", State: ci.RunPassed})
	var got []string
	for _, n := range w.s.View().PendingNotifications() {
		got = append(got, fmt.Sprint(n.Event, " ", n.Round, " ", n.Fixed))
	}
	want := "run.started 1 false, run.blocked 1 false, step.failed 1 false, run.finished 1 false, run.started 2 false, run.finished 2 true"
	if text := strings.Join(got, ", "); text != want {
		t.Errorf("got  %s\nwant %s", text, want)
	}

	id := w.s.View().Notifications("r")[0].ID
	failure := &RecordNotification{ID: id, State: ci.NotificationPending}
	w.must(failure)
	w.mustNotChange(failure)
	w.must(&RecordNotification{ID: id, Attempts: 1, State: ci.NotificationDelivered})
	w.fails(&RetryNotification{ID: id}, ci.Conflict)
}

func TestStepNotificationsAreLimited(t *testing.T) {
	t.Parallel()
	w, steps := newWorld(t), maxStepNotifications+5
	for _, op := range notifyingRun(t, "r", steps, ci.NotifyStepFinished, ci.NotifyRunFinished) {
		w.must(op)
	}
	var ends []Command
	for i := range steps {
		ends = append(ends, Command{Actor: ci.System, Op: &EndStep{Run: "r", Step: fmt.Sprint("s", i), Generation: 1, State: ci.StepFailed}})
	}
	w.apply(ends...)
	w.must(&SetRun{Run: "r", State: ci.RunFailed})
	rest := w.s.View().Notifications("r")[maxStepNotifications:]
	if len(rest) != 2 || rest[0].State != ci.NotificationFailed || rest[1].Event != ci.NotifyRunFinished || rest[1].State != ci.NotificationPending {
		t.Errorf("beyond the limit: %+v", rest)
	}
}
