package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/imagemover"
	"github.com/slipway-ci/slipway/agent/runs/cache"
	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

const (
	settleInterval = time.Minute
	// After these times, an order is answered while its upload continues.
	exportPoll   = 10 * time.Second
	handOverPoll = 500 * time.Millisecond
	// exitRetryTime is how long an agent that exits by itself repeats failed uploads.
	exitRetryTime = time.Minute
)

// cacheTransfers runs the uploads that coordinators order. An upload can outlast the order and its connection, so
// coordinators repeat an order until it has a result.
type cacheTransfers struct {
	caches *cache.Manager
	images *imagemover.Mover
	log    *slog.Logger
	tasks  *lifecycle.Tasks

	mu      sync.Mutex
	uploads map[string]*orderedUpload
}

type orderedUpload struct {
	done     chan struct{} // guards the other fields
	location caches.Location
	err      error
}

var errUploading = ci.Errorf(ci.Unavailable, "the agent is still uploading caches or images")

// wireCaches sets a.caches, which it returns, and a.transfers.
func (a *agent) wireCaches(ctx context.Context, coordinators *sessionAdapter) *cache.Manager {
	a.caches = cache.New(cache.Config{
		Dir: filepath.Join(a.cfg.Dir, "cache"), RemoveAll: a.removeAll(ctx), Log: a.cfg.Log, Bucket: a.bucket, TakeOver: a.becomeOwner,
		Host: cmp.Or(a.cfg.Name, a.host.Hostname), BootID: a.host.BootID, Ask: coordinators.Ask,
	})
	a.transfers = &cacheTransfers{
		caches: a.caches, log: a.cfg.Log, tasks: lifecycle.NewTasks(context.WithoutCancel(ctx)), uploads: map[string]*orderedUpload{},
	}
	return a.caches
}

// run releases the versions of finished runs until ctx ends, and then cancels the uploads.
func (t *cacheTransfers) run(ctx context.Context) error {
	for retry.Pause(ctx, settleInterval) {
		t.settle(ctx, false)
	}
	return t.tasks.Stop()
}

func (t *cacheTransfers) settleAll(ctx context.Context, leaving bool) error {
	return errors.Join(t.caches.Settle(ctx, leaving), t.images.Settle(ctx, leaving, nil))
}

// settle covers the given cache volumes, or else all volumes and images.
func (t *cacheTransfers) settle(ctx context.Context, leaving bool, volumes ...string) {
	if len(volumes) == 0 {
		t.warn(ctx, t.settleAll(ctx, leaving))
	} else {
		t.warn(ctx, t.caches.Settle(ctx, leaving, volumes...))
	}
}

func (t *cacheTransfers) warn(ctx context.Context, err error) {
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		t.log.Warn("cannot upload or release the cache versions or images that this host holds for runs", "error", err)
	}
}

// beforeExit uploads what later steps need.
func (t *cacheTransfers) beforeExit(ctx context.Context) {
	t.warn(ctx, transfer.Retry(ctx, exitRetryTime, func() error { return t.settleAll(ctx, true) }))
}

// export returns the zero location while the upload runs.
func (t *cacheTransfers) export(ctx context.Context, ordered caches.Transfer) (caches.Location, error) {
	location, err := t.poll(ctx, fmt.Sprintf("%#v", ordered), exportPoll, func(ctx context.Context) (caches.Location, error) {
		if ordered.Image != "" {
			return t.images.Export(ctx, ordered.Run, ordered.Image)
		}
		return t.caches.Export(ctx, ordered)
	})
	if errors.Is(err, errUploading) {
		return location, nil
	}
	return location, err
}

func (t *cacheTransfers) handOver(ctx context.Context) error {
	_, err := t.poll(ctx, orders.HandOverCaches.Name(), handOverPoll, func(ctx context.Context) (caches.Location, error) {
		return caches.Location{}, t.settleAll(ctx, true)
	})
	if err == nil && t.caches.Busy() { // an attempt may be uploading after its final report
		return errUploading
	}
	return err
}

// poll starts the named upload unless it is running, and returns its result or, after wait, errUploading.
func (t *cacheTransfers) poll(ctx context.Context, name string, wait time.Duration, upload func(context.Context) (caches.Location, error)) (caches.Location, error) {
	t.mu.Lock()
	u := t.uploads[name]
	if u == nil {
		u = &orderedUpload{done: make(chan struct{})}
		t.uploads[name] = u
		t.tasks.Go("cache upload", func(ctx context.Context) {
			u.location, u.err = upload(ctx)
			t.mu.Lock()
			defer t.mu.Unlock()
			delete(t.uploads, name)
			close(u.done)
		})
	}
	t.mu.Unlock()
	select {
	case <-u.done:
		return u.location, u.err
	case <-ctx.Done():
		return caches.Location{}, ctx.Err()
	case <-time.After(wait):
		return caches.Location{}, errUploading
	}
}
