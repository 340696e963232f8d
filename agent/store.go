package agent

import (
	"cmp"
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// The bucket's keys are part of the node credentials. Each coordinator sends a fingerprint (join.Store.Mark)
// of its bucket configuration. If that differs from the agent's, the agent renews its credentials, retrying
// every storeRetryInterval, and restarts if the new ones have a different bucket or keys.

const (
	// storeRetryInterval is the delay between requests for the new bucket keys.
	storeRetryInterval = 10 * time.Second
	// storeChangeBackoff is the minimum time between the first two bucket changes. It doubles with each
	// change, up to maxStoreChangeBackoff. Without it, an agent that alternates between differently
	// configured coordinators would restart constantly.
	storeChangeBackoff    = time.Minute
	maxStoreChangeBackoff = time.Hour
	// defaultRegion applies to stores that specify no region.
	defaultRegion = "us-east-1"
)

// nextStoreChange returns the earliest time at which the agent may switch buckets again.
func (p restartState) nextStoreChange() time.Time {
	return p.storeChangedAt.Add(retry.Backoff{Initial: storeChangeBackoff, Max: maxStoreChangeBackoff}.Delay(p.storeChanges - 1))
}

// observeStore wakes followStore if the cluster's bucket fingerprint differs from the agent's.
func (a *agent) observeStore(mark string) {
	if a.cfg.Kit == nil || mark == a.cfg.Kit.Store.Mark() {
		return
	}
	select {
	case a.storeChanged <- struct{}{}:
	default: // already signaled
	}
}

// followStore returns errRestart once the bucket or keys in the node credentials differ from those at
// startup.
func (a *agent) followStore(ctx context.Context) error {
	same := func() bool { return a.member.current().Store == a.cfg.Kit.Store }
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-a.storeChanged:
		}
		if !sleepUntil(ctx, a.previous.nextStoreChange()) {
			return nil
		}
		for same() {
			err := a.renewOnce(ctx)
			if err == nil {
				break
			}
			a.cfg.Log.Warn("cannot fetch the cluster's new bucket settings or keys; retrying", "error", err)
			if !sleepUntil(ctx, wallNow().Add(storeRetryInterval)) {
				return nil
			}
		}
		if !same() {
			a.cfg.Log.Warn("the cluster's bucket or its keys changed: the agent restarts to use them")
			if wallNow().Sub(a.previous.storeChangedAt) > maxStoreChangeBackoff {
				a.previous.storeChanges = 0
			}
			a.previous.storeChanges, a.previous.storeChangedAt = a.previous.storeChanges+1, wallNow()
			return a.requestRestart()
		}
	}
}

// Bucket converts the cluster's store settings to an object store configuration. If they contain no keys, the
// host's default credentials are used.
func Bucket(s join.Store) objectstore.Config {
	return objectstore.Config{
		Endpoint: s.Endpoint, Region: cmp.Or(s.Region, defaultRegion), Bucket: s.Bucket, PathStyle: s.PathStyle,
		AccessKey: s.AccessKey, SecretKey: s.SecretKey,
	}
}
