package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"github.com/slipway-ci/slipway/agent/internal/runs/preparation"
	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Reclaim says which images and build caches of the engine are the agent's to
// delete when room is needed. Nothing that a container uses ever is.
type Reclaim string

// The choices.
const (
	ReclaimPulled Reclaim = "pulled" // images that the agent pulled itself; for engines that people use too
	ReclaimUsed   Reclaim = "used"   // and those that steps used, images without a name, and the build cache
	ReclaimAll    Reclaim = "all"    // everything
)

// Reclaims lists the choices.
var Reclaims = []Reclaim{ReclaimPulled, ReclaimUsed, ReclaimAll}

// danglingGrace is for builds, which make images that have no name yet.
const danglingGrace = 10 * time.Minute

var _ runtime.Reclaimer = (*Runtime)(nil)

// foreign reports whether an image is not ours to delete.
func (c Reclaim) foreign(r imageRecord, dangling bool) bool {
	switch c {
	case ReclaimAll:
		return false
	case ReclaimUsed:
		return !dangling && !r.Pulled && r.Used.IsZero()
	default:
		return !r.Pulled
	}
}

// Usage lists images and build cache.
func (r *Runtime) Usage(ctx context.Context) ([]runtime.Kept, error) {
	images, err := r.images(ctx)
	builds, berr := r.builds(ctx)
	return append(images, builds...), errors.Join(err, berr)
}

func (r *Runtime) images(ctx context.Context) ([]runtime.Kept, error) {
	// First: what ends meanwhile has then left its last use in the book.
	live, unknown := r.live(ctx)
	listed := r.book.now()
	all, err := r.api().ImageList(ctx, image.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("cannot list the engine's images: %w", err)
	}
	containers, err := r.api().ContainerList(ctx, container.ListOptions{All: true})
	if err != nil {
		return nil, fmt.Errorf("cannot list the engine's containers: %w", err)
	}
	busy, ids := map[string]bool{}, map[string]bool{}
	for _, c := range containers {
		busy[c.ImageID] = true
	}
	for _, i := range all {
		ids[i.ID] = true
	}
	records := r.book.see(ids, listed)
	var out []runtime.Kept
	for _, i := range all {
		rec, refs := records[i.ID], references(i)
		k := runtime.Kept{Kind: runtime.KeptImage, ID: i.ID, Bytes: i.Size, Used: rec.Seen, InUse: busy[i.ID] || r.book.held(i.ID) || live.use(i.ID, refs, rec.Pulled)}
		if rec.Used.After(k.Used) {
			k.Used = rec.Used
		}
		if len(refs) > 0 {
			k.Name = refs[0]
		} else {
			k.Kind, k.Name = runtime.KeptDangling, i.ID
			k.InUse = k.InUse || r.book.now().Sub(rec.Seen) < danglingGrace
		}
		k.Foreign = r.cfg.Reclaim.foreign(rec, len(refs) == 0)
		k.Only = !rec.Pulled && len(refs) > 0 && r.cfg.Reclaim != ReclaimAll
		out = append(out, k)
	}
	return out, unknown
}

// references are an image's names: tags, and digests where it was pulled by one.
func references(i image.Summary) []string {
	real := func(ref string) bool { return ref != "<none>:<none>" && ref != "<none>@<none>" }
	var out []string
	for _, ref := range slices.Concat(i.RepoTags, i.RepoDigests) {
		if real(ref) {
			out = append(out, ref)
		}
	}
	return out
}

// Reclaim deletes an image with all its names, or a part of the build cache.
func (r *Runtime) Reclaim(ctx context.Context, k runtime.Kept) error {
	switch k.Kind {
	case runtime.KeptImage, runtime.KeptDangling:
		return r.book.remove(k.ID, func() error { return r.removeImage(ctx, k.ID) })
	case runtime.KeptBuild:
		return r.pruneBuilds(ctx, k.ID)
	default:
		return ci.Errorf(ci.Invalid, "the engine keeps no %q", k.Kind)
	}
}

// removeImage takes an image's names away one by one, without force: with the
// last one the engine deletes it, unless a container uses it.
func (r *Runtime) removeImage(ctx context.Context, id string) error {
	used, err := r.api().ContainerList(ctx, container.ListOptions{All: true, Filters: filters.NewArgs(filters.Arg("ancestor", id))})
	if err != nil {
		return fmt.Errorf("cannot check whether a container uses the image: %w", err)
	}
	// Ancestor means children of the image, too.
	if slices.ContainsFunc(used, func(c container.Summary) bool { return c.ImageID == id }) {
		return runtime.ErrInUse
	}
	i, err := r.api().ImageInspect(ctx, id)
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot inspect the image: %w", err)
	}
	refs := slices.Concat(i.RepoTags, i.RepoDigests)
	if live, _ := r.live(ctx); live.use(id, refs, r.book.pulled(id)) {
		return runtime.ErrInUse
	}
	for _, ref := range append(refs, id) {
		_, err := r.api().ImageRemove(ctx, ref, image.RemoveOptions{PruneChildren: true})
		switch {
		case errdefs.IsNotFound(err): // gone with a name before it
		case errdefs.IsConflict(err):
			return fmt.Errorf("%w: %w", runtime.ErrInUse, err)
		case err != nil:
			return fmt.Errorf("cannot delete the image: %w", err)
		}
	}
	return nil
}

// take makes sure that the image is on the host and stays there until release.
func (r *Runtime) take(ctx context.Context, s runtime.Spec) (img found, release func(), err error) {
	ahead := r.pulledAhead(ctx, s)
	if ahead != nil {
		return *ahead, func() {}, nil
	}
	ctx, finish := preparation.Start(ctx, "image", s.Image)
	defer finish()
	ours := "" // pulled on the way: the next look finds it there
	for {
		version := r.book.version()
		if img, err = r.resolve(ctx, s); err != nil {
			return img, nil, err
		}
		if img.pulled {
			ours = img.id
		}
		release, ok, err := r.book.hold(ctx, img.id, version, img.id == ours)
		if err != nil {
			return img, nil, err
		}
		if ok {
			return img, release, nil
		}
	}
}

// usedWait bounds Used: what it does not get to counts as somebody else's.
const usedWait = 10 * time.Second

// Used notes that a step has made or used images, as far as they are there. Each name has
// the id of the image that had it before: if it still has, the step may have failed to make
// one, and somebody else's stays theirs.
func (r *Runtime) Used(ctx context.Context, before map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, usedWait)
	defer cancel()
	for name, old := range before {
		if i, err := r.api().ImageInspect(ctx, name); err == nil {
			r.book.used(i.ID, i.ID != old)
		}
	}
}

// parseReclaim fills the default and refuses what there is not.
func parseReclaim(c Reclaim) (Reclaim, error) {
	c = cmp.Or(c, ReclaimUsed)
	if !slices.Contains(Reclaims, c) {
		return c, ci.FieldErrorf(ci.Invalid, "reclaim", "cannot reclaim %q: use pulled, used or all", c)
	}
	return c, nil
}
