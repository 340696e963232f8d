package docker

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/agent/runs/imagelinks"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// receivesFiles reports whether Prepare copies files into a step's container.
func receivesFiles(s runtime.Spec, user account) bool {
	return len(s.Replaced) > 0 || len(user.parents) > 0 || networkOf(s).CAFile != ""
}

// resolveTargets returns the mounts with their targets free of the image's symbolic links, so that the engine
// accepts copies into the container.
func (r *Runtime) resolveTargets(ctx context.Context, img localImage, mounts []runtime.Mount) ([]runtime.Mount, error) {
	points := imagelinks.MountPoints{Fixed: img.volumes}
	for _, m := range mounts {
		points.Movable = append(points.Movable, m.Target)
	}
	withContainer := func(read func(container string) error) error { return r.withFiles(ctx, img.id, read) }
	moves, err := r.links.Resolve(ctx, imagelinks.Image{ID: img.id, API: r.api(), WithContainer: withContainer}, points)
	resolved := slices.Clone(mounts)
	for i, m := range mounts {
		resolved[i].Target = moves.Apply(m.Target)
	}
	return resolved, err
}
