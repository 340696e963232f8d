// Package registry serves the OCI distribution API from the cluster's bucket.
//
// Any coordinator serves any request, so all state is in the bucket. DESIGN.md describes
// its layout, and how pushes and garbage collection exclude each other without a lock.
package registry

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/memcache"
	"github.com/slipway-ci/slipway/coordinator/cluster/historylimit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	// DefaultQuota applies if neither the tenant nor the cluster sets an image quota.
	DefaultQuota = 20 << 30
	// DefaultRetention is how long an unused image without a tag or a release is kept.
	DefaultRetention = 7 * 24 * time.Hour

	// catchUpTimeout bounds the wait for the leader's state.
	catchUpTimeout = 5 * time.Second
	// cleanupTimeout bounds work that continues after its request has ended.
	cleanupTimeout = 10 * time.Second
)

// Source is the replicated state as the registry reads it.
type Source interface {
	View() *state.View
	Watch() *state.Watcher
}

// Config is what a Registry needs.
type Config struct {
	Bucket objectstore.Bucket
	// Prefix precedes images/TENANT/ in every key. It is empty or ends with a slash.
	Prefix   string
	Source   Source
	Proposer state.Proposer // records audit entries
	// Ready returns why the state cannot be used yet, or nil.
	Ready func() error
	// CatchUp waits until the state here has everything that the leader has committed.
	CatchUp func(context.Context) error
	// Archived returns a run that has left the state, or ci.NotFound. It may be nil.
	Archived func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error)
	// User authenticates a token.
	User func(r *http.Request, token string) (Caller, error)
	// Agent authenticates a request on the node port.
	Agent func(*http.Request) (ci.AgentID, error)
	// URLs returns the URLs of the API, with the public one first.
	URLs func() []string
	// LocalAddress is the HOST:PORT of LocalHandler, if that is served.
	LocalAddress string

	Quota     int64         // bytes, for tenants without their own; default DefaultQuota
	Retention time.Duration // default DefaultRetention
	Metrics   *metric.Set
	Log       *slog.Logger
}

// Registry is one coordinator's access to the images of all tenants.
type Registry struct {
	cfg     Config
	metrics *metrics
	// records caches parsed objects for listings and garbage collection.
	records *memcache.Cache[string, any]
	// pinned remembers the pins that this coordinator has written.
	pinned *memcache.Cache[string, struct{}]

	mu       sync.Mutex
	accounts map[string]*account // by prefix
}

// New returns a registry.
func New(cfg Config) *Registry {
	cfg.Quota = cmp.Or(cfg.Quota, DefaultQuota)
	cfg.Retention = cmp.Or(cfg.Retention, DefaultRetention)
	g := &Registry{
		cfg: cfg, accounts: map[string]*account{},
		records: memcache.New[string, any](historylimit.Bytes(maxCacheBytes)),
		pinned:  memcache.New[string, struct{}](historylimit.Bytes(maxCacheBytes)),
	}
	g.metrics = newMetrics(g)
	return g
}

func (g *Registry) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := g.cfg.CatchUp(ctx); err != nil {
		return ci.Errorf(ci.Unavailable, "this coordinator cannot confirm its state with the leader; try again: %w", err)
	}
	return nil
}

// audit records a change that has happened. Without a leader, only this coordinator's log has it.
func (g *Registry) audit(ctx context.Context, actor ci.Actor, op *state.RecordImageChange) {
	ctx, cancel := detached(ctx)
	defer cancel()
	if _, err := g.cfg.Proposer.Propose(ctx, state.Command{Actor: actor, Op: op}); err != nil {
		g.cfg.Log.WarnContext(ctx, "cannot audit a change of images",
			"action", op.Action, "tenant", op.Tenant, "who", actor, "before", op.Before, "after", op.After, "error", err)
	}
}

func detached(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
}

const (
	// maxCacheBytes bounds each cache.
	maxCacheBytes = 32 << 20
	// cacheEntryBytes is what a cache needs for an entry besides its key and value.
	cacheEntryBytes = 128
)
