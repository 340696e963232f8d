package agent

import (
	"cmp"
	"context"
	"time"

	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/join"
	"github.com/slipway-ci/slipway/shared/objectstore"
)

// The bucket's keys are in the agent's kit. Once operators have given the coordinators
// others, this agent follows:
//
//	a coordinator says its mark ──another──> Renew ──ok──> a kit with another store: begin anew
//	                                          ^  └─fails──> storePause
//	                                          └──────────────────┘

const (
	// storePause is between two tries to get the keys of the bucket.
	storePause = 10 * time.Second
	// storeRest is the least between the first two changes of store, and doubles with each up
	// to storeRestMost: where the coordinators' own configurations differ, an agent that meets
	// one and then another would do nothing else.
	storeRest     = time.Minute
	storeRestMost = time.Hour
	// usualRegion is what stores are in that name none.
	usualRegion = "us-east-1"
)

// rest is when another store may be taken.
func (p past) rest() time.Time {
	return p.moved.Add(retry.Backoff{Initial: storeRest, Max: storeRestMost}.Delay(p.stores - 1))
}

// storeIs takes the mark of the store that new kits have.
func (a *agent) storeIs(mark string) {
	if a.cfg.Kit == nil || mark == a.cfg.Kit.Store.Mark() {
		return
	}
	select {
	case a.moved <- struct{}{}:
	default: // it is known
	}
}

// followStore ends this life of the agent once its kit has another store than it began with.
func (a *agent) followStore(ctx context.Context) error {
	same := func() bool { return a.member.current().Store == a.cfg.Kit.Store }
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-a.moved:
		}
		if !awake(ctx, a.past.rest()) {
			return nil
		}
		for same() {
			err := a.renewOnce(ctx)
			if err == nil {
				break
			}
			a.cfg.Log.Warn("the cluster has another bucket or other keys for it, and does not give them; trying again", "error", err)
			if !awake(ctx, wall().Add(storePause)) {
				return nil
			}
		}
		if !same() {
			a.cfg.Log.Warn("the cluster's bucket or its keys changed: the agent restarts to use them")
			if wall().Sub(a.past.moved) > storeRestMost {
				a.past.stores = 0
			}
			a.past.stores, a.past.moved = a.past.stores+1, wall()
			return a.beginAnew()
		}
	}
}

// Bucket is the store as an agent opens it. Without keys of the cluster's the usual
// credentials of the host are used.
func Bucket(s join.Store) objectstore.Config {
	return objectstore.Config{
		Endpoint: s.Endpoint, Region: cmp.Or(s.Region, usualRegion), Bucket: s.Bucket, PathStyle: s.PathStyle,
		AccessKey: s.AccessKey, SecretKey: s.SecretKey,
	}
}
