package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

const (
	storeCredentialsName = "store-credentials.json"
	// refreshPoll is how often the refresher checks the wall clock, which unlike timers
	// advances while the host sleeps, and whether uploads are failing.
	refreshPoll = 30 * time.Second
)

// StoreCredentialsFile returns the file in the agent's directory that holds its temporary
// S3 credentials, or "" if the cluster issues none. The agent writes the file; the agent,
// its gateways and `slipway doctor` read it.
func StoreCredentialsFile(dir string, s join.Store) string {
	if !s.Temporary {
		return ""
	}
	return filepath.Join(dir, storeCredentialsName)
}

// ForgetStoreCredentials deletes the temporary S3 credentials in an agent's directory, if any.
func ForgetStoreCredentials(dir string) error {
	if err := os.Remove(filepath.Join(dir, storeCredentialsName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot delete the old temporary S3 credentials: %w", err)
	}
	return nil
}

// refresher keeps the temporary S3 credentials valid. A failed refresh leaves the file as
// it is, so uploads continue until the credentials expire and wait on disk after that.
type refresher struct {
	dir, file string
	fetch     func(context.Context) (objectstore.Credentials, error)
	refused   func() time.Duration // for how long all uploads have failed
	freeSpace func() bool          // frees a little disk space
	wake      chan struct{}        // capacity 1
	poll      time.Duration
	log       *slog.Logger
}

func newRefresher(cfg Config, fetch func(context.Context) (objectstore.Credentials, error), refused func() time.Duration, freeSpace func() bool) *refresher {
	return &refresher{
		dir: cfg.Dir, file: cfg.Bucket.CredentialsFile, fetch: fetch, refused: refused, freeSpace: freeSpace,
		wake: make(chan struct{}, 1), poll: refreshPoll, log: cfg.Log,
	}
}

// connected requests a refresh: the coordinator may have restarted with new keys, and
// MinIO revokes temporary credentials together with the keys that created them.
func (r *refresher) connected() {
	select {
	case r.wake <- struct{}{}:
	default: // one is pending
	}
}

func (r *refresher) run(ctx context.Context) error {
	if r.file == "" {
		if err := ForgetStoreCredentials(r.dir); err != nil {
			r.log.Warn("unused temporary S3 credentials remain on disk", "error", err)
		}
		return nil
	}
	delays := retry.Spread(500*time.Millisecond, 20*time.Second)
	for failing := false; ; {
		left, err := r.refresh(ctx)
		pause := refreshIn(left)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			if !failing {
				r.log.Warn("cannot refresh the temporary S3 credentials; retrying, and uploads wait if they expire", "error", err)
			}
			pause = delays.Next()
		case failing:
			r.log.Info("refreshed the temporary S3 credentials", "valid_for", left.Round(time.Second))
			delays.Reset()
		}
		failing = err != nil
		r.sleep(ctx, pause)
	}
}

// refreshIn leaves at least two thirds of the lifetime for an outage of STS or the
// coordinators. The jitter spreads agents that received the same credentials.
func refreshIn(left time.Duration) time.Duration {
	return left/5 + time.Duration(rand.Float64()*float64(left/3-left/5))
}

// refresh replaces the file and returns the remaining lifetime of the new credentials.
func (r *refresher) refresh(ctx context.Context) (time.Duration, error) {
	c, err := r.fetch(ctx)
	if err != nil {
		return 0, err
	}
	left := c.Expiration.Sub(wallNow())
	if left <= 0 {
		return 0, fmt.Errorf("the new credentials expired at %s: check this host's clock", c.Expiration.UTC().Format(time.RFC3339))
	}
	// Logs that wait for these credentials may have filled the disk.
	if err = c.Save(r.file); err != nil && r.freeSpace() {
		err = c.Save(r.file)
	}
	return left, err
}

// sleep returns early while uploads fail, in case the store has revoked the credentials.
func (r *refresher) sleep(ctx context.Context, d time.Duration) {
	for end := wallNow().Add(d); d > 0; {
		step := min(d, r.poll)
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
			return
		case <-time.After(step):
		}
		if r.refused() > 0 {
			return
		}
		d = min(d-step, end.Sub(wallNow()))
	}
}
