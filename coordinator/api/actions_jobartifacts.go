package api

import (
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

// markDeleted finds the artifacts of GitHub Actions jobs that a later job has deleted or overwritten.
// Their attempts still list them.
func (a *API) markDeleted(ctx context.Context, r *ci.Run, all []storedArtifact) error {
	if r.Actions == nil {
		return nil
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(manifestReaders)
	for i := range all {
		k := &all[i]
		if k.expired || strings.Contains(k.file.Path, "/") { // only reports lie in directories
			continue
		}
		g.Go(func() error {
			_, err := a.cfg.Uploads.Stat(ctx, a.path(r, k.step.ID, k.at).Artifact(k.file.Path))
			if ci.KindOf(err) != ci.NotFound {
				return err
			}
			k.deleted, k.expired, k.expires = true, true, k.at.FinishedAt
			return nil
		})
	}
	return g.Wait()
}

// withoutOverwritten leaves out the deleted artifacts at a path at which a later job has stored another.
func (a *API) withoutOverwritten(ctx context.Context, r *ci.Run, all []storedArtifact, path string) ([]storedArtifact, error) {
	same := slices.DeleteFunc(slices.Clone(all), func(k storedArtifact) bool { return k.file.Path != path })
	if len(same) < 2 {
		return all, nil
	}
	err := a.markDeleted(ctx, r, same)
	if same = slices.DeleteFunc(same, func(k storedArtifact) bool { return k.deleted }); len(same) == 0 {
		return all, err
	}
	return same, err
}
