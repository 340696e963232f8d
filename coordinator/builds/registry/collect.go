package registry

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	collectInterval = time.Hour
	// restoreHold is how long after a restore the images from before it are kept. The restored state
	// lacks the newest releases, and operators need time to deploy those images again.
	restoreHold = 7 * 24 * time.Hour
	keyEpoch    = "epoch"
)

// CollectOptions modify a garbage collection.
type CollectOptions struct {
	// Early also deletes unused images whose retention period has not ended.
	Early  bool
	DryRun bool
}

// Collected is what a garbage collection deleted.
type Collected struct {
	Images, Blobs int
	Bytes         int64
}

// Run collects every tenant's garbage until ctx ends. It runs on the leader only.
func (g *Registry) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := g.cfg.Source.Watch()
	defer w.Close()
	started := map[ci.TenantID]bool{} // a tenant is among the changes after each of its runs
	var queue *reconcile.Queue[ci.TenantID]
	queue = reconcile.New(reconcile.Config[ci.TenantID]{
		Name: "images", Warning: "cannot collect a tenant's images; retrying", Log: g.cfg.Log,
		MinBackoff: time.Minute, MaxBackoff: collectInterval,
		Changed: w.C(), Enqueue: func() {
			changes := w.Changed()
			if changes.All {
				for _, t := range g.cfg.Source.View().Tenants() {
					started[t.ID] = true
					queue.Add(t.ID)
				}
			}
			for _, id := range changes.Tenants {
				if !started[id] {
					started[id] = true
					queue.Add(id)
				}
			}
		},
		Reconcile: g.reconcile,
	})
	return queue.Run(ctx, loops)
}

func (g *Registry) reconcile(ctx context.Context, id ci.TenantID) (reconcile.Result, error) {
	t := g.cfg.Source.View().Tenant(id)
	if t == nil {
		return reconcile.Done, nil
	}
	if g.cfg.Ready() != nil {
		return reconcile.After(time.Second), nil
	}
	if first, err := g.cfg.Bucket.List(ctx, g.tenantPrefix(t), ""); err != nil || len(first) == 0 {
		return reconcile.After(collectInterval), err
	}
	used, err := g.Used(ctx, t)
	if err == nil {
		_, err = g.Collect(ctx, t, ci.System, CollectOptions{Early: used > g.Quota(t)/4*3})
	}
	return reconcile.After(collectInterval), err
}

// Collect deletes a tenant's garbage. It is safe beside pushes and other collections on any coordinator.
func (g *Registry) Collect(ctx context.Context, t *ci.Tenant, actor ci.Actor, opt CollectOptions) (done Collected, err error) {
	if done, err = g.space(t, "").collect(ctx, opt); err == nil {
		err = g.forks(t).collectForks(ctx, opt, &done)
	}
	if err == nil {
		err = g.collectTransfers(ctx, t, opt, &done)
	}
	if opt.DryRun {
		return done, err
	}
	if err == nil {
		err = g.collectOrigins(ctx, t)
	}
	if err != nil {
		g.metrics.collections.Add("error")
	} else {
		g.metrics.collections.Add("ok")
	}
	if done != (Collected{}) || err == nil && actor.Person() {
		summary := fmt.Sprintf("deleted %d images and %d blobs, %s", done.Images, done.Blobs, units.BytesSize(float64(done.Bytes)))
		g.audit(ctx, actor, &state.RecordImageChange{Tenant: t.ID, Action: "image.collect", After: summary})
	}
	return done, err
}

func (s space) collect(ctx context.Context, opt CollectOptions) (Collected, error) {
	found, err := s.findGarbage(ctx, opt, nil)
	if err != nil {
		return Collected{}, err
	}
	switch {
	case opt.DryRun:
	case len(found.digests) == 0:
		err = s.delete(ctx, found.rest...)
	default:
		err = s.sweep(ctx, found.digests, func(ctx context.Context) (err error) {
			if found, err = s.findGarbage(ctx, opt, &found); err != nil {
				return err
			}
			for _, keys := range [][]string{found.tags, found.indexes, found.manifests, found.blobs, found.rest} {
				if err := s.delete(ctx, keys...); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err != nil {
		return Collected{}, err
	}
	return Collected{len(found.indexes) + len(found.manifests), len(found.blobs), found.bytes}, nil
}

// findGarbage reads the bucket and the current state. With announced, it returns only a part of that.
func (s space) findGarbage(ctx context.Context, opt CollectOptions, announced *garbage) (garbage, error) {
	began := time.Now()
	inv, err := s.inventory(ctx)
	if err != nil {
		return garbage{}, err
	}
	if err := s.loadStorage(ctx, inv); err != nil {
		return garbage{}, err
	}
	if len(inv.manifests)+len(inv.uploads)+len(inv.blobs)+len(inv.pins)+len(inv.uses)+len(inv.stale) == 0 {
		return garbage{}, nil
	}
	v, restored, err := s.currentState(ctx, opt.DryRun)
	if err != nil {
		return garbage{}, err
	}
	p := policy{
		now: began, retention: s.retention(), early: opt.Early, transient: s.transient,
		releases: s.releasesOf(v, s.tenant.ID), runners: runnerImagesOf(v, s.tenant.ID), run: runStatus(v, began, runGracePeriod),
	}
	if began.Sub(restored) < restoreHold {
		p.restored = restored
	}
	if announced != nil {
		p.only = setOf(announced.digests)
	}
	return plan(inv, p), nil
}

// runStatus treats a run as active for a grace period after its end, and while it waits to become a release.
func runStatus(v *state.View, now time.Time, grace time.Duration) func(ci.RunID) (known, active bool) {
	waiting := map[ci.RunID]bool{}
	for _, b := range v.Builds() {
		waiting[b.Run] = true
	}
	return func(id ci.RunID) (bool, bool) {
		r := v.Run(id)
		return r != nil, waiting[id] || r != nil && (!r.State.Terminal() || now.Sub(r.FinishedAt) < grace)
	}
}

// epoch records in the bucket which state the last collection saw.
type epoch struct {
	Epoch, Index uint64
	Restored     time.Time `json:",omitzero"`
}

// currentState returns the leader's state, and when a collection first saw that it was restored.
// The index reveals a second restore of one snapshot, which repeats the epoch.
func (s space) currentState(ctx context.Context, dryRun bool) (*state.View, time.Time, error) {
	seen := epoch{Epoch: 1} // that of a cluster that was never restored
	if err := s.readJSON(ctx, keyEpoch, &seen); err != nil && !notFound(err) {
		return nil, time.Time{}, err
	}
	if err := s.catchUp(ctx); err != nil {
		return nil, time.Time{}, err
	}
	v := s.cfg.Source.View()
	if t := v.Tenant(s.tenant.ID); t == nil || !t.CreatedAt.Equal(s.tenant.CreatedAt) {
		return nil, time.Time{}, ci.Errorf(ci.Unavailable, "tenant %s was replaced by a restore; try again", s.tenant.ID)
	}
	now := epoch{v.Cluster().Epoch, v.Index(), seen.Restored}
	if now.Epoch != seen.Epoch || now.Index < seen.Index {
		now.Restored = time.Now()
	}
	if dryRun || now == seen {
		return v, now.Restored, nil
	}
	return v, now.Restored, s.writeJSON(ctx, keyEpoch, now)
}

// collectForks deletes the spaces of fork runs that have finished.
func (s space) collectForks(ctx context.Context, opt CollectOptions, done *Collected) error {
	objects, err := s.list(ctx, "")
	if err != nil || len(objects) == 0 {
		return err
	}
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	status := runStatus(s.cfg.Source.View(), time.Now(), runGracePeriod)
	var records, parts []string
	sum := *done
	for _, o := range objects {
		run, key, _ := strings.Cut(o.Key, "/")
		if _, active := status(ci.RunID(run)); active {
			continue
		}
		sum.Bytes += o.Size
		switch {
		case strings.HasPrefix(key, dirData):
			parts = append(parts, o.Key)
			continue
		case strings.HasPrefix(key, dirManifests):
			sum.Images++
		case strings.HasPrefix(key, dirBlobs):
			sum.Blobs++
		}
		records = append(records, o.Key)
	}
	if !opt.DryRun {
		defer s.account(s).invalidate()
		if err := s.delete(ctx, append(records, parts...)...); err != nil {
			return err
		}
	}
	*done = sum
	return nil
}
