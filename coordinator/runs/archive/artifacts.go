package archive

import (
	"context"
	"io/fs"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// releaseGrace is how long a finished run keeps expired artifacts. Its release is created
// only after the run has finished, and may include them.
const releaseGrace = time.Hour

// ExpireArtifacts deletes expired artifacts from the bucket until ctx ends.
func (k *Keeper) ExpireArtifacts(ctx context.Context) error {
	return lifecycle.Every(ctx, pruneInterval, func() {
		for _, t := range k.Source.View().Tenants() {
			if err := k.expireArtifacts(ctx, t.ID, time.Now()); err != nil && ctx.Err() == nil {
				k.Log.WarnContext(ctx, "cannot delete expired artifacts from the bucket", "tenant", t.ID, "error", err)
			}
		}
	})
}

// expireArtifacts processes a tenant's markers that are due. The marker of artifacts that are
// still in use, or that cannot be deleted now, stays for the next call.
func (k *Keeper) expireArtifacts(ctx context.Context, tenant ci.TenantID, now time.Time) (failed error) {
	ctx, cancel := context.WithTimeout(ctx, pruneInterval)
	defer cancel()
	root := k.Archive.root
	reused := sync.OnceValue(func() map[string]bool { return reusedArtifacts(k.Source.View(), root, tenant, now) })
	for after := ""; ; {
		page, err := k.Archive.bucket.List(ctx, logpath.ExpiryMarkers(root, tenant), after)
		if err != nil {
			return err
		}
		if len(page) == 0 {
			return failed
		}
		released := k.Source.View().ReleasedArtifacts(tenant)
		for _, marker := range page {
			e, ok := logpath.ParseExpiry(root, tenant, marker.Key)
			if !ok {
				continue
			}
			if e.At.After(now) {
				return failed
			}
			if released[e.Attempt.String()] || reused()[e.Attempt.String()] || recent(k.Source.View().Run(e.Run), now) {
				continue
			}
			if err := k.deleteExpired(ctx, e.Attempt, marker.Key, now); err != nil {
				failed = err
			}
		}
		if len(page) < objectstore.ListPage {
			return failed
		}
		after = page[len(page)-1].Key
	}
}

// reusedArtifacts returns the locations of the attempts whose results a tenant's recent runs have reused.
func reusedArtifacts(v *state.View, root string, tenant ci.TenantID, now time.Time) map[string]bool {
	paths := map[string]bool{}
	v.RunsDesc("", func(r *ci.Run) bool {
		if r.Tenant != tenant || !recent(r, now) {
			return true
		}
		for _, s := range r.Steps {
			if s.ReusedFrom() != nil {
				paths[logpath.Of(root, r, s.ID, s.Last()).String()] = true
			}
		}
		return true
	})
	return paths
}

// recent reports whether a run is active or within releaseGrace. An archived run is nil.
func recent(r *ci.Run, now time.Time) bool {
	return r != nil && (!r.State.Terminal() || now.Sub(r.FinishedAt) < releaseGrace)
}

// deleteExpired deletes an attempt's expired files, and then the marker. The manifest stays.
func (k *Keeper) deleteExpired(ctx context.Context, at logpath.Path, marker string, now time.Time) error {
	bucket := k.Archive.bucket
	body, err := bucket.Get(ctx, at.Manifest(), 0, -1)
	if ci.KindOf(err) == ci.NotFound { // a lifecycle rule has deleted the run
		return bucket.Delete(ctx, marker)
	}
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	m, err := logpath.DecodeManifest(body)
	if err != nil {
		return ci.Errorf(ci.KindOf(err), "%s: %w", at.Manifest(), err)
	}
	var keys []string
	for _, f := range m.Files {
		// An agent wrote the path, and some stores resolve ".." in a key.
		if f.Expired(now) && fs.ValidPath(f.Path) {
			keys = append(keys, at.Artifact(f.Path))
		}
	}
	if len(keys) > 0 {
		if err := bucket.Delete(ctx, keys...); err != nil {
			return err
		}
		k.Log.InfoContext(ctx, "deleted expired artifacts", "attempt", at.String(), "files", len(keys))
	}
	return bucket.Delete(ctx, marker)
}
