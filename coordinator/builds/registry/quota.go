package registry

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/go-units"
	"golang.org/x/sync/semaphore"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// maxObjects bounds the time and memory that listing a tenant's objects takes.
	maxObjects = 250_000
	// buffersPerAccount bounds a tenant's memory on one coordinator, in parts.
	buffersPerAccount = 16
	// A coordinator sees the other coordinators' writes when it measures again. It does so
	// more often once half of the quota is used.
	measureInterval     = time.Minute
	measureIntervalNear = 5 * time.Second
	// reclaimInterval limits how often a push at the quota starts a garbage collection.
	reclaimInterval = time.Minute
)

// Quota returns the bytes that a tenant may keep.
func (g *Registry) Quota(t *ci.Tenant) int64 { return cmp.Or(t.ImageQuota, g.cfg.Quota) }

// account is this coordinator's estimate of a tenant's usage. Fork runs share a second
// account, so that outside contributors cannot use up the tenant's.
type account struct {
	buffers  *semaphore.Weighted
	reported atomic.Int64 // bytes, for metrics

	reclaiming sync.Mutex
	reclaimed  time.Time
	// hasGarbage is set by a deletion, and lifts reclaimInterval once.
	hasGarbage atomic.Bool

	mu       sync.Mutex
	measured time.Time
	bytes    int64 // includes pending
	objects  int
	pending  map[string]int64 // writes in flight, by full key
}

// billed returns the space whose objects count against the same limit as those of s.
func (s space) billed() (_ space, limit int64) {
	t := cmp.Or(s.cfg.Source.View().Tenant(s.tenant.ID), s.tenant)
	if s.fork {
		return s.forks(s.tenant), s.Quota(t) / 2
	}
	return s.space(s.tenant, ""), s.Quota(t)
}

func (g *Registry) account(s space) *account {
	s, _ = s.billed()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.accounts[s.prefix] == nil {
		g.accounts[s.prefix] = &account{buffers: semaphore.NewWeighted(buffersPerAccount), pending: map[string]int64{}}
	}
	return g.accounts[s.prefix]
}

func (a *account) acquireBuffer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	if err := a.buffers.Acquire(ctx, 1); err != nil {
		return ci.Errorf(ci.Unavailable, "the upload was waiting for the tenant's other uploads; try again: %w", err)
	}
	return nil
}

func (a *account) invalidate() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.measured = time.Time{}
}

// allowReclaim lets the next push at the quota collect what a deletion has left.
func (a *account) allowReclaim() { a.hasGarbage.Store(true) }

// measure lists the billed space. The caller holds a.mu.
func (a *account) measure(ctx context.Context, billed space) error {
	objects, err := billed.list(ctx, "")
	if err != nil {
		return err
	}
	a.bytes, a.objects, a.measured = 0, len(objects), time.Now()
	for _, o := range objects {
		if _, counted := a.pending[billed.prefix+o.Key]; !counted {
			a.bytes += o.Size
		}
	}
	for _, size := range a.pending {
		a.bytes += size
	}
	a.reported.Store(a.bytes)
	return nil
}

// used measures the bytes that count against the space's limit.
func (s space) used(ctx context.Context) (int64, error) {
	billed, _ := s.billed()
	a := s.account(s)
	a.mu.Lock()
	defer a.mu.Unlock()
	err := a.measure(ctx, billed)
	return a.bytes, err
}

// reserve charges an object that is about to be written, and settle must follow it. At the quota
// it collects garbage before it refuses.
func (s space) reserve(ctx context.Context, key string, size int64) error {
	err := s.charge(ctx, key, size)
	if err == nil || ci.KindOf(err) != ci.Exhausted {
		return err
	}
	a := s.account(s)
	a.reclaiming.Lock()
	hasGarbage := a.hasGarbage.Swap(false)
	if hasGarbage || time.Since(a.reclaimed) >= reclaimInterval {
		a.reclaimed = time.Now()
		if _, err := s.Collect(ctx, s.tenant, ci.System, CollectOptions{Early: true}); err != nil {
			s.cfg.Log.WarnContext(ctx, "cannot collect the images of a tenant at its quota", "tenant", s.tenant.ID, "error", err)
		}
	}
	a.reclaiming.Unlock()
	return s.charge(ctx, key, size)
}

func (s space) charge(ctx context.Context, key string, size int64) error {
	billed, limit := s.billed()
	a := s.account(s)
	a.mu.Lock()
	defer a.mu.Unlock()
	fits := func() bool { return a.bytes+size <= limit && a.objects < maxObjects }
	if age := time.Since(a.measured); !fits() || age >= measureInterval || a.bytes > limit/2 && age >= measureIntervalNear {
		if err := a.measure(ctx, billed); err != nil {
			return err
		}
	}
	const remedy = "see `slipway image ls`, then delete old releases with `slipway release rm --service NAME --keep 2` (as a tenant admin) " +
		"or other images with `slipway image rm NAME@DIGEST` (deleting only a tag frees nothing until the retention delay has passed)"
	switch {
	case fits():
		a.bytes, a.objects, a.pending[s.prefix+key] = a.bytes+size, a.objects+1, size
		a.reported.Store(a.bytes)
		return nil
	case s.fork:
		return refusal(ci.Exhausted, codeQuota, "the push exceeds the %s that the fork pull requests of tenant %s share; "+
			"try again after other runs have finished", units.BytesSize(float64(limit)), s.tenant.ID)
	case a.objects >= maxObjects:
		return refusal(ci.Exhausted, codeQuota, "the images of tenant %s have reached the limit of %d objects; %s",
			s.tenant.ID, maxObjects, remedy)
	}
	return refusal(ci.Exhausted, codeQuota, "the push exceeds the image quota of tenant %s, which is %s; %s, "+
		"or ask an administrator to run `slipway tenant quota %s --images SIZE`",
		s.tenant.ID, units.BytesSize(float64(limit)), remedy, s.tenant.ID)
}

func (s space) settle(key string) {
	a := s.account(s)
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.pending, s.prefix+key)
}
