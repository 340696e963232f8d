package cache

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// slowTransfer exceeds transfer.MaxOutage, and half of it is less than partTimeout.
const slowTransfer = time.Minute

// slowBucket takes delay for an upload, and half of it for each range of a download.
type slowBucket struct {
	objectstore.Bucket
	delay time.Duration
}

func (b *slowBucket) Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error) {
	err := retry.Sleep(ctx, b.delay)
	if err != nil {
		return "", err
	}
	return b.Bucket.Put(ctx, key, r, size, opt)
}

func (b *slowBucket) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	err := retry.Sleep(ctx, b.delay/2)
	if err != nil {
		return nil, err
	}
	return b.Bucket.Get(ctx, key, off, n)
}

var errRestarting = ci.Errorf(ci.Unavailable, "the coordinator is restarting")

// restartingCoordinator returns a fleet.located that loses the first answer, and all others for a time.
func restartingCoordinator(outage time.Duration) func(*job) error {
	back := sync.OnceValue(func() time.Time { return time.Now().Add(outage) })
	return func(*job) error {
		if back().After(time.Now()) {
			return errRestarting
		}
		return nil
	}
}

func TestSlowUploadSurvivesARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, "a", "b")
		r := f.submit(snapshot, "install", "lint install", "test lint")
		f.pass(r, "install", "a", writes(t, "installed"))
		f.pass(r, "lint", "b", writes(t, "linted"))
		f.slow.delay = slowTransfer
		f.located = restartingCoordinator(30 * time.Second) // only a coordinator knows the name of a delta
		f.pass(r, "test", "a", expects(t, "linted"))
	})
}

func TestArchiveIsReplacedDuringASlowFetch(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{ci.CacheSnapshot, ci.CacheShared} {
		t.Run(mode, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, "a", "b", "c")
				spec := ci.CacheSpec{Path: "deps", Key: "deps-1", Mode: mode, Remote: true}
				r := f.submit(spec, "install", "test install")
				other := f.start(f.submit(spec, "install"), "install", "c")
				writes(t, rand.Text())(other.dir)
				f.pass(r, "install", "a", writes(t, "own"))

				// The other run's upload ends while the dependent downloads the archive.
				var uploads sync.WaitGroup
				defer uploads.Wait()
				f.slow.delay = slowTransfer
				other.Caches = f.hosts["c"].Commit(t.Context(), other.ID, caches.Passed, other.say)
				uploads.Go(func() { f.hosts["c"].Save(t.Context(), other.ID, other.say) })
				wait := sync.OnceFunc(func() { <-time.After(slowTransfer - 10*time.Second) })
				f.located = func(*job) error {
					wait()
					return nil
				}
				j := f.start(r, "test", "b")
				expects(t, "own")(j.dir)
				if strings.Contains(j.log, "warning") {
					t.Error(j.log)
				}
			})
		})
	}
}

func TestWaitsOfParallelStepsDoNotAddUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, "a", "b")
		r := f.submit(snapshot, "install", "one install", "two install", "three install")
		f.pass(r, "install", "a", writes(t, "installed"))
		f.hosts["b"].cfg.Ask = func(context.Context, string, any, any) error { return errRestarting }
		var jobs []*job
		for _, step := range r.Steps[1:] {
			jobs = append(jobs, f.assign(r, step.ID, "b"))
		}
		began := time.Now()
		var steps sync.WaitGroup
		for _, j := range jobs {
			steps.Go(func() {
				_, err := f.hosts["b"].Acquire(t.Context(), j.req, j.say)
				if !errors.Is(err, errRestarting) {
					t.Errorf("got %v, want %v", err, errRestarting)
				}
			})
		}
		steps.Wait()
		if time.Since(began) != transfer.MaxOutage {
			t.Errorf("the steps have waited for %s", time.Since(began))
		}
	})
}
