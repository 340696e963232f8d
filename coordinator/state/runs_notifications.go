package state

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[RecordNotification](3)
	addOp[RetryNotification](3)
}

// NotificationsTable names the notifications in Changes.Tables.
const NotificationsTable = "notification"

const (
	// A finished notification is deleted after notificationLife, or earlier while there
	// are more than maxFinishedNotifications.
	notificationLife         = 7 * 24 * time.Hour
	maxFinishedNotifications = 50_000
	// maxStepNotifications is the number of a run's notifications at which step events stop.
	maxStepNotifications = 500
	// failureLife is how long a failure is remembered for run.fixed.
	failureLife = 90 * 24 * time.Hour

	notificationsPending  = 0 // ID
	notificationsFinished = 1 // time, ID
)

var notificationTable = register(tableSpec[string, *ci.Notification]{
	name: NotificationsTable, field: func(t *tables) **table[string, *ci.Notification] { return &t.notifications },
	less: cmp.Less[string], key: func(n *ci.Notification) string { return n.ID }, watched: true,
	indexes: indexed(func(n *ci.Notification, emit func(string)) {
		if n.State == ci.NotificationPending {
			emit(n.ID)
		}
	}, func(n *ci.Notification, emit func(string)) {
		if n.State != ci.NotificationPending {
			emit(join(sortable(n.Due), n.ID))
		}
	}),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		finished, life := t.notifications.indexes[notificationsFinished], notificationLife
		if excess := finished.set.Len() - maxFinishedNotifications; excess > 0 {
			life, limit = 0, min(limit, excess)
		}
		for _, s := range expiredKeys(finished, now, life, limit) {
			t.notifications.delete(afterTime(s))
		}
	},
})

// fileIdentityLevel is the log level from which failures are recorded by workflow file.
const fileIdentityLevel = 4

// failureRow records that the latest run of a workflow on a ref failed. It outlives the
// run's stay in the state, so that run.fixed also works for infrequent runs.
type failureRow struct {
	Key string
	Run ci.RunID
	At  ci.ClusterTime
}

var failureTable = register(tableSpec[string, *failureRow]{
	name: "failure", field: func(t *tables) **table[string, *failureRow] { return &t.failures },
	less: cmp.Less[string], key: func(f *failureRow) string { return f.Key },
	indexes: indexed(func(f *failureRow, emit func(string)) { emit(join(sortable(f.At), f.Key)) }),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.failures.indexes[0], now, failureLife, limit) {
			t.failures.delete(afterTime(s))
		}
	},
})

// fixes records the result of a finished run, and reports whether it passed after a failure.
func (x *tx) fixes(r *ci.Run) bool {
	// A submitted run can claim any branch, so it must not affect the runs that events start.
	src := r.Source
	keyOf := func(workflow string) string {
		return fmt.Sprintf("%.16x", sha256.Sum256([]byte(join(string(r.Tenant), workflow, src.Repo, src.Ref, src.Branch, string(r.Event())))))
	}
	key := keyOf(r.Workflow.Name)
	// From level 4, the file identifies a workflow. A failure that was recorded under the
	// name goes to the first workflow of that name that finishes.
	if r.Trigger != nil && x.t.level.Level >= fileIdentityLevel {
		byName := key
		key = keyOf(join("file", r.Trigger.File))
		if old, ok := x.t.failures.get(byName); ok && r.Event() != ci.OnDispatch {
			x.t.failures.delete(byName)
			x.t.failures.put(key, &failureRow{Key: key, Run: old.Run, At: old.At})
		}
	}
	last, failing := x.t.failures.get(key)
	switch {
	case r.State == ci.RunCanceled || failing && r.ID < last.Run:
	case r.State != ci.RunPassed:
		x.t.failures.put(key, &failureRow{Key: key, Run: r.ID, At: x.stamp.Cluster})
	case failing:
		x.t.failures.delete(key)
		return true
	}
	return false
}

// queueNotifications adds the notifications of a run's change to the outbox, in the log
// entry that changes the run. old is nil for a run that is new or returns from the archive.
// The leader evaluates conditions: the result of an expression could differ between versions.
func (x *tx) queueNotifications(old, r *ci.Run) {
	if old == nil || r.Workflow == nil || len(r.Workflow.Notify) == 0 || r.Trust == ci.TrustUntrusted || r.Try != nil {
		return
	}
	base := ci.Notification{
		Tenant: r.Tenant, Run: r.ID, At: x.stamp.Wall, Trust: r.Trust, RunState: r.State, Round: r.Round,
		State: ci.NotificationPending, Queued: x.stamp.Cluster, Due: x.stamp.Cluster,
	}
	count := -1 // of the run's notifications; counted on first use
	queue := func(event ci.NotifyEvent, n ci.Notification) {
		for i, t := range r.Workflow.Notify {
			if !slices.Contains(t.Events, event) {
				continue
			}
			if count < 0 {
				count = len(x.t.notificationsOf(r.ID))
			}
			row := n
			row.ID, row.Target, row.Event = fmt.Sprintf("%s-%010x%04x", r.ID, time.Duration(x.stamp.Cluster).Milliseconds(), count), i, event
			row.Message = ci.Cut(row.Message, ci.MaxEventMessage)
			if row.Step != "" && count > maxStepNotifications {
				return
			}
			if row.Step != "" && count == maxStepNotifications {
				row.State = ci.NotificationFailed
				row.Error = fmt.Sprintf("the run has reached the limit of %d notifications: this and later step events are not sent", count)
			}
			x.t.notifications.put(row.ID, &row)
			count++
		}
	}
	if old.StartedAt.IsZero() && !r.StartedAt.IsZero() || old.Round != r.Round {
		queue(ci.NotifyRunStarted, base)
	}
	for i, s := range r.Steps {
		if !s.State.Terminal() || i < len(old.Steps) && old.Steps[i].State == s.State && old.Steps[i].Generation == s.Generation {
			continue
		}
		n := base
		n.Step, n.StepState, n.Reason, n.Message = s.ID, s.State, s.Reason, s.Message
		if s.State.Failing() {
			queue(ci.NotifyStepFailed, n)
		}
		queue(ci.NotifyStepFinished, n)
	}
	base.Reason, base.Message = r.Reason, r.Message
	switch {
	case old.State == r.State && old.Round == r.Round:
	case r.State == ci.RunBlocked:
		queue(ci.NotifyRunBlocked, base)
	case r.State.Terminal():
		base.Fixed = x.fixes(r)
		queue(ci.NotifyRunFinished, base)
	}
}

// RecordNotification stores the result of an attempt to deliver a pending notification.
type RecordNotification struct {
	ID string
	// Attempts is the number of earlier attempts. A repeated op is dropped by it.
	Attempts int
	State    ci.NotificationState
	Matched  bool
	Status   int
	Error    string
	Wait     time.Duration // before the next attempt, if State is pending
}

// Name returns "notification.record".
func (*RecordNotification) Name() string { return "notification.record" }

func (o *RecordNotification) apply(x *tx) error {
	old, ok := x.t.notifications.get(o.ID)
	if !ok || old.State != ci.NotificationPending || old.Attempts != o.Attempts {
		return nil
	}
	n := *old
	n.State, n.Matched, n.Status, n.Error = o.State, o.Matched, o.Status, ci.Cut(o.Error, ci.MaxEventMessage)
	n.Due = x.stamp.Cluster
	if o.State != ci.NotificationSkipped {
		n.Attempts, n.TriedAt = n.Attempts+1, x.stamp.Wall
	}
	if o.State == ci.NotificationPending {
		n.Due = n.Due.Add(o.Wait)
	}
	x.t.notifications.put(n.ID, &n)
	return nil
}

// RetryNotification makes a failed or pending notification due immediately.
type RetryNotification struct{ ID string }

// Name returns "notification.retry".
func (*RetryNotification) Name() string { return "notification.retry" }

func (o *RetryNotification) apply(x *tx) error {
	old, ok := x.t.notifications.get(o.ID)
	if !ok {
		return ci.FieldErrorf(ci.NotFound, "id", "there is no notification %q", o.ID)
	}
	if old.State != ci.NotificationFailed && old.State != ci.NotificationPending {
		return ci.Errorf(ci.Conflict, "cannot retry notification %s: it was %s", o.ID, old.State)
	}
	n := *old
	n.State, n.Queued, n.Due = ci.NotificationPending, x.stamp.Cluster, x.stamp.Cluster
	if n.Service != nil && x.t.level.Level >= operationEventLevel {
		x.view().readdress(&n)
	}
	x.t.notifications.put(n.ID, &n)
	x.record(ci.AuditEntry{Tenant: n.Tenant, Run: n.Run, Step: n.Step, Before: string(old.State), After: "notification " + n.ID}, false)
	return nil
}

// Notification returns a notification by its ID, or nil.
func (v *View) Notification(id string) *ci.Notification {
	n, _ := v.t.notifications.get(id)
	return n
}

// Notifications returns the notifications of a run, oldest first.
func (v *View) Notifications(run ci.RunID) []*ci.Notification { return v.t.notificationsOf(run) }

func (t *tables) notificationsOf(run ci.RunID) (list []*ci.Notification) {
	prefix := string(run) + "-"
	t.notifications.ascend(prefix, func(id string, n *ci.Notification) bool {
		if n.Run == run {
			list = append(list, n)
		}
		return strings.HasPrefix(id, prefix)
	})
	return list
}

// PendingNotifications returns the outbox, ordered by run and then by age.
func (v *View) PendingNotifications() (list []*ci.Notification) {
	v.t.notifications.indexes[notificationsPending].ascend("", func(id string) bool {
		list = append(list, v.Notification(id))
		return true
	})
	return list
}

// Undelivered reports whether a notification has failed, or is pending after a failed attempt.
func Undelivered(n *ci.Notification) bool {
	retrying := n.State == ci.NotificationPending && n.Attempts > 0
	return retrying || n.State == ci.NotificationFailed
}

// UndeliveredNotifications returns those of all runs, services and merge queues, in no useful order.
func UndeliveredNotifications(v *View) (list []*ci.Notification) {
	v.t.notifications.scan(func(_ string, n *ci.Notification) bool {
		if Undelivered(n) {
			list = append(list, n)
		}
		return true
	})
	return list
}
