// Package notify delivers the webhooks and Slack messages of workflows and services. The state adds a
// ci.Notification to its outbox in the log entry that causes it. The leader sends it
// and then records the result, so a new leader may repeat a delivery but never loses one.
package notify

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// Limits of concurrent deliveries. The one per tenant keeps a tenant's slow receivers from
// delaying other tenants.
const (
	maxActive          = 64
	maxActivePerTenant = 4
)

// Store is the replicated state.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Config is what a Sender needs.
type Config struct {
	Store    Store
	Proposer state.Proposer
	Now      func() ci.ClusterTime
	// Archived returns a run that has left the state, or ci.NotFound.
	Archived func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error)
	// Secret returns a tenant's secret if the trust level may read it.
	Secret func(ctx context.Context, tenant ci.TenantID, name string, trust ci.Trust) ([]byte, error)
	// LinkSecret, if set, replaces Secret for the runs and services of a link.
	LinkSecret func(ctx context.Context, tenant ci.TenantID, link ci.RepoID, name string, trust ci.Trust) ([]byte, error)
	// RunURL returns the address of a run's page.
	RunURL func(ci.RunID) string
	// ServiceURL returns the address of a service's page for an environment, or for all if that is empty.
	ServiceURL func(environment, service string) string
	// PromotionURL returns the address of a promotion's page.
	PromotionURL func(id string) string
	// PullURL returns the address of a pull request's page, or of the list for number 0.
	PullURL func(link ci.RepoID, number int) string
	// AllowNetworks are the non-public networks that may receive notifications.
	AllowNetworks []netip.Prefix
	// ReadLog returns at most limit records of an attempt's log after the first from, and the number of the last one.
	// A negative from counts back from the end. Without it, notifications quote no log.
	ReadLog func(ctx context.Context, r *ci.Run, step string, a *ci.Attempt, from int64, limit int) ([]logpath.Record, int64, error)
}

// Sender delivers notifications while Run runs.
type Sender struct {
	cfg    Config
	client *http.Client
}

// New returns a Sender.
func New(cfg Config) *Sender { return &Sender{cfg: cfg, client: newClient(cfg.AllowNetworks)} }

// term is what the loop knows during one term of leadership.
type term struct {
	*Sender
	queue *reconcile.Queue[*delivery]

	mu     sync.Mutex
	active map[lane]bool
}

// delivery is the key of one attempt. The nil key chooses the attempts to start.
type delivery struct {
	notification *ci.Notification
	result       *state.RecordNotification // once the attempt has ended
}

// String names the key in the log.
func (d *delivery) String() string {
	if d == nil {
		return "outbox"
	}
	return d.notification.ID
}

// Run delivers notifications until ctx ends. It runs on the leader.
func (s *Sender) Run(ctx context.Context, loops *reconcile.Monitor) error {
	defer s.client.CloseIdleConnections()
	w := s.cfg.Store.Watch()
	defer w.Close()
	t := &term{Sender: s, active: map[lane]bool{}}
	t.queue = reconcile.New(reconcile.Config[*delivery]{
		Name: "notifications", Warning: "cannot record the result of a notification",
		Workers: maxActive + 1, MinBackoff: time.Second, MaxBackoff: 5 * time.Second,
		Changed: w.C(), Enqueue: func() { t.enqueue(w.Changed()) },
		Reconcile: t.reconcile,
	})
	return t.queue.Run(ctx, loops)
}

func (t *term) enqueue(c state.Changes) {
	if c.All || slices.Contains(c.Tables, state.NotificationsTable) {
		t.queue.Add(nil)
	}
}

// reconcile makes an attempt and records its result. A retry repeats only the recording,
// because the receiver must not get the notification again.
func (t *term) reconcile(ctx context.Context, d *delivery) (reconcile.Result, error) {
	if d == nil {
		return reconcile.After(t.startDue()), nil
	}
	if d.result == nil {
		d.result = t.attempt(ctx, d.notification)
	}
	if err := ctx.Err(); err != nil {
		return reconcile.Done, err // the end of the term may have interrupted the attempt
	}
	if _, err := t.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: d.result}); err != nil {
		return reconcile.Done, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.active, laneOf(d.notification))
	t.queue.Add(nil)
	return reconcile.Done, nil
}

// startDue queues the attempts that may start now, and returns the time until the next one is due.
func (t *term) startDue() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	// The view is read under the lock, so it has the result of every lane that is no longer active.
	start, wait := plan(t.cfg.Store.View().PendingNotifications(), t.active, t.cfg.Now())
	for _, n := range start {
		t.active[laneOf(n)] = true
		t.queue.Add(&delivery{notification: n})
	}
	return wait
}

// lane identifies the notifications of one run, service or merge queue for one target. They are sent in order.
type lane struct {
	tenant  ci.TenantID
	run     ci.RunID
	target  int
	service string
	queue   string
}

func laneOf(n *ci.Notification) lane {
	l := lane{tenant: n.Tenant, run: n.Run, target: n.Target}
	if n.Service != nil {
		l.service = n.Service.Environment + "/" + n.Service.Service
	}
	if n.Merge != nil {
		l.queue = n.Merge.Repo + " " + n.Merge.Base + " " + n.Merge.To.Address
	}
	return l
}

// plan returns the notifications to start now, and the time until the next one is due.
func plan(pending []*ci.Notification, active map[lane]bool, now ci.ClusterTime) (start []*ci.Notification, wait time.Duration) {
	wait = time.Minute
	seen, byTenant := map[lane]bool{}, map[ci.TenantID]int{}
	for l := range active {
		seen[l] = true
		byTenant[l.tenant]++
	}
	var due []*ci.Notification
	for _, n := range pending {
		switch {
		case seen[laneOf(n)]:
		case n.Due > now:
			wait = min(wait, n.Due.Sub(now))
		default:
			due = append(due, n)
		}
		seen[laneOf(n)] = true
	}
	// First attempts go before retries, so that a dead receiver does not delay a healthy one.
	slices.SortStableFunc(due, func(a, b *ci.Notification) int { return a.Attempts - b.Attempts })
	for _, n := range due {
		if len(active)+len(start) < maxActive && byTenant[n.Tenant] < maxActivePerTenant {
			start = append(start, n)
			byTenant[n.Tenant]++
		}
	}
	return start, wait
}
