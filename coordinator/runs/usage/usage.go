// Package usage keeps the history of finished attempts and flaky tests as daily summaries in the bucket.
//
// A summary is stored with its ledger: the set of entries that it adds up. A writer merges the day's
// ledgers with its own entries, writes the union under a new name, and deletes only what it has merged.
// So any coordinator may record any run at any time, and each attempt counts once, without a cursor,
// a fence or a conditional write.
//
// The leader records the runs in the state periodically, before a query, and before they are archived.
// It also reads what has entered the archive since its checkpoint, because runs that an early release archived were not recorded.
package usage

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/base/memcache"
	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	// recordEvery is long, because a versioned bucket keeps each replaced summary. Queries do not wait for it.
	recordEvery = 10 * time.Minute
	retryAfter  = 30 * time.Second
	remedy      = "a cluster administrator can run `slipway usage rebuild`"
)

// Config has the dependencies of a History.
type Config struct {
	Bucket objectstore.Bucket
	// Root is the cluster's s3:// root. Prefix begins the keys of the summaries.
	Root, Prefix string
	View         func() *state.View
	// Archived returns an archived run, or ci.NotFound.
	Archived func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error)
	Results  *results.Reader
	Log      *slog.Logger
}

// History records and reads the summaries. It is safe for concurrent use.
type History struct {
	cfg   Config
	codec codec
	cache *memcache.Cache[string, cachedSummary]
	wake  chan struct{}
	// writingLarge is the lock of a writer that loads more than largeWrite entries.
	writingLarge chan struct{}

	mu      sync.Mutex
	tenants map[ci.TenantID]*tenant
	// unread has the tenants whose archive may have runs that an earlier leader has not recorded. It is nil between terms.
	unread  map[ci.TenantID]bool
	rebuild Rebuild
}

// New returns a History. The leader must call Run.
func New(cfg Config) *History {
	return &History{
		cfg: cfg, codec: newCodec(func() []byte { return cfg.View().Cluster().Seed }),
		cache: memcache.New[string, cachedSummary](cacheBytes), wake: make(chan struct{}, 1), tenants: map[ci.TenantID]*tenant{},
		writingLarge: make(chan struct{}, 1),
	}
}

func (h *History) locked(fn func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	fn()
}

func (h *History) tenant(name ci.TenantID) *tenant {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.tenants[name] == nil {
		// Without "t-", the tenant "doctor" would match the wildcard */doctor/* of the agents' IAM policy.
		dir := h.cfg.Prefix + "t-" + string(name) + "/"
		h.tenants[name] = &tenant{
			store: store{codec: h.codec, bucket: h.cfg.Bucket, tenant: name, dir: dir, cache: h.cache},
			cfg:   &h.cfg, writing: make(chan struct{}, 1), writingLarge: h.writingLarge, recorded: map[ci.RunID]uint64{},
		}
	}
	return h.tenants[name]
}

// runsByTenant returns the runs in the state. It has a key for each tenant that may have a history, also a deleted one.
func runsByTenant(v *state.View) map[ci.TenantID][]*ci.Run {
	runs := map[ci.TenantID][]*ci.Run{}
	for _, t := range v.Tenants() {
		runs[t.ID] = nil
	}
	for _, name := range state.ArchivedTenants(v) {
		runs[name] = nil
	}
	v.RunsDesc("", func(r *ci.Run) bool {
		runs[r.Tenant] = append(runs[r.Tenant], r)
		return true
	})
	return runs
}

// Record returns nil once the finished attempts of the runs are in the bucket.
func (h *History) Record(ctx context.Context, runs []*ci.Run) error {
	byTenant := map[ci.TenantID][]*ci.Run{}
	for _, r := range runs {
		byTenant[r.Tenant] = append(byTenant[r.Tenant], r)
	}
	var g errgroup.Group
	g.SetLimit(parallel)
	for name, own := range byTenant {
		g.Go(func() error { return h.tenant(name).record(ctx, own, changedRuns) })
	}
	return g.Wait()
}

// Run does the leader's work for one term.
func (h *History) Run(ctx context.Context) error {
	h.locked(func() {
		h.unread = map[ci.TenantID]bool{}
		for _, name := range state.ArchivedTenants(h.cfg.View()) {
			h.unread[name] = true
		}
	})
	defer h.locked(func() {
		clear(h.tenants)
		h.unread = nil
		h.rebuild = Rebuild{}
	})
	for {
		h.rebuildIfRequested(ctx)
		pause := recordEvery
		err := h.pass(ctx)
		if err != nil && ctx.Err() == nil {
			h.cfg.Log.WarnContext(ctx, "cannot update the usage history; trying again", "error", err)
			pause = retryAfter
		}
		select {
		case <-ctx.Done():
			return nil
		case <-h.wake:
		case <-time.After(pause):
		}
	}
}

func (h *History) wakeLoop() {
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

func (h *History) pass(ctx context.Context) error {
	var errs []error
	runs := runsByTenant(h.cfg.View())
	for _, name := range slices.Sorted(maps.Keys(runs)) {
		t := h.tenant(name)
		errs = append(errs, t.record(ctx, runs[name], changedRuns))
		t.forgetArchived()
	}
	for name, own := range runs {
		_, archived := h.cfg.View().Archived(name)
		if archived {
			errs = append(errs, h.catchUp(ctx, h.tenant(name)))
		}
		if archived || len(own) > 0 {
			errs = append(errs, h.tenant(name).saveCheckpoint(ctx))
		}
	}
	return errors.Join(errs...)
}

// archiveUnread reports whether a tenant's archive may have runs that are in no summary.
func (h *History) archiveUnread(name ci.TenantID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.unread == nil {
		_, archived := h.cfg.View().Archived(name)
		return archived
	}
	return h.unread[name]
}
