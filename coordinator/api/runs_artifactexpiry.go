package api

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

// manifestReaders is how many manifests one request reads concurrently.
const manifestReaders = 16

// setExpiry fills in when files expire. It reads only the manifests of steps that set expire.
// Files count as expired before the leader has deleted them.
func (a *API) setExpiry(ctx context.Context, r *ci.Run, all []storedArtifact) error {
	expiring := map[string]bool{}
	for i := range r.Workflow.Steps {
		def := &r.Workflow.Steps[i]
		expiring[def.ID] = def.Actions != nil || slices.ContainsFunc(def.Artifacts, func(s ci.ArtifactSpec) bool { return s.Expire > 0 })
	}
	byAttempt := map[*ci.Attempt][]*storedArtifact{}
	for i := range all {
		if k := &all[i]; expiring[k.step.ID] {
			byAttempt[k.at] = append(byAttempt[k.at], k)
		}
	}
	if len(byAttempt) == 0 {
		return nil
	}
	released, now := a.cfg.Store.View().ReleasedArtifacts(r.Tenant), time.Now()
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(manifestReaders)
	for at, files := range byAttempt {
		step := files[0].step
		if released[a.path(r, step.ID, at).String()] {
			continue
		}
		g.Go(func() error {
			m, err := a.manifest(gctx, r, step, at)
			if err != nil {
				return err
			}
			for _, k := range files {
				f := &m.Files[k.index]
				k.expires, k.expired = f.Expires, r.State.Terminal() && f.Expired(now)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return a.markDeleted(ctx, r, all)
}

// unexpired drops the expired files of a download. It fails if no others remain.
func unexpired(all []storedArtifact) ([]storedArtifact, error) {
	if len(all) > 0 && !slices.ContainsFunc(all, func(k storedArtifact) bool { return !k.expired }) {
		return nil, all[0].expiredError()
	}
	return slices.DeleteFunc(all, func(k storedArtifact) bool { return k.expired }), nil
}

func (k storedArtifact) expiredError() error {
	if k.deleted {
		return ci.Errorf(ci.NotFound, "artifact %s of step %s was deleted or overwritten by a later job", k.file.Path, k.step.ID)
	}
	return ci.Errorf(ci.NotFound, "artifact %s of step %s expired at %s; retry the step to create it again",
		k.file.Path, k.step.ID, k.expires.UTC().Format(time.RFC3339))
}
