package bootstrap

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	healthyInterval = 10 * time.Second
	failingInterval = time.Second
	probeTimeout    = 10 * time.Second
)

// BucketHealth tracks whether the bucket answers. The zero value reports no problem.
type BucketHealth struct{ failure atomic.Pointer[outage] }

type outage struct {
	since time.Time
	err   error
}

// Problem describes the current outage, or returns nil.
func (h *BucketHealth) Problem() error {
	o := h.failure.Load()
	if o == nil {
		return nil
	}
	return fmt.Errorf("the S3 bucket has been unavailable since %s: %w", o.since.UTC().Format(time.RFC3339), o.err)
}

// Watch probes the cluster's marker until ctx ends.
func (h *BucketHealth) Watch(ctx context.Context, m Marker) error {
	for {
		interval := healthyInterval
		if !h.probe(ctx, m) {
			interval = failingInterval
		}
		if !retry.Pause(ctx, interval) {
			return nil
		}
	}
}

func (h *BucketHealth) probe(ctx context.Context, m Marker) (healthy bool) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	now := &outage{since: time.Now()}
	now.err = m.reach(ctx)
	if now.err == nil {
		h.failure.Store(nil)
		return true
	}
	if earlier := h.failure.Load(); earlier != nil {
		now.since = earlier.since
	}
	h.failure.Store(now)
	return false
}

// reach accepts a missing marker, because a new cluster has none yet, but not a missing bucket.
func (c Marker) reach(ctx context.Context) error {
	_, err := c.Bucket.Stat(ctx, c.Key)
	if ci.KindOf(err) != ci.NotFound {
		return err
	}
	_, err = c.Bucket.List(ctx, c.Key, "")
	if ci.KindOf(err) == ci.NotFound {
		return err
	}
	return nil
}
