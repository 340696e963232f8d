// Package notify delivers the webhooks and Slack messages of workflows. The state adds a
// ci.Notification to its outbox in the log entry that changes a run. The leader sends it
// and then records the result, so a new leader may repeat a delivery but never loses one.
package notify

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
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
	// RunURL returns the address of a run's page.
	RunURL func(ci.RunID) string
	// AllowNetworks are the non-public networks that may receive notifications.
	AllowNetworks []netip.Prefix
}

// Sender delivers notifications while Run runs.
type Sender struct {
	cfg    Config
	client *http.Client
}

// New returns a Sender.
func New(cfg Config) *Sender { return &Sender{cfg: cfg, client: newClient(cfg.AllowNetworks)} }

// Run delivers notifications until ctx ends. It runs on the leader.
func (s *Sender) Run(ctx context.Context) error {
	watch, tasks, timer := s.cfg.Store.Watch(), lifecycle.NewTasks(ctx), time.NewTimer(time.Minute)
	defer s.client.CloseIdleConnections()
	defer watch.Close()
	defer timer.Stop()
	active, done := map[lane]bool{}, make(chan lane, maxActive)
	for {
		select {
		case <-ctx.Done():
			return tasks.Stop()
		case <-tasks.Failed():
			return tasks.Stop()
		case l := <-done:
			delete(active, l)
		case <-timer.C:
		case <-watch.C():
			if c := watch.Changed(); !c.All && !slices.Contains(c.Tables, state.NotificationsTable) {
				continue
			}
		}
		start, wait := plan(s.cfg.Store.View().PendingNotifications(), active, s.cfg.Now())
		timer.Reset(wait)
		for _, n := range start {
			active[laneOf(n)] = true
			tasks.Go("notification "+n.ID, func(ctx context.Context) {
				s.record(ctx, s.attempt(ctx, n))
				done <- laneOf(n)
			})
		}
	}
}

// record proposes a result until it is committed or the term ends. Giving up earlier would
// repeat the delivery.
func (s *Sender) record(ctx context.Context, op *state.RecordNotification) {
	for ctx.Err() == nil {
		if _, err := s.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op}); err == nil {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// lane identifies the notifications of one run for one target. They are sent in order.
type lane struct {
	tenant ci.TenantID
	run    ci.RunID
	target int
}

func laneOf(n *ci.Notification) lane { return lane{n.Tenant, n.Run, n.Target} }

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
