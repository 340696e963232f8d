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

	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/releaseimage"
)

// Reclaim selects which images and build cache the agent may delete to free disk space. It never
// deletes what a container uses.
type Reclaim string

// Reclaim policies.
const (
	ReclaimPulled Reclaim = "pulled" // images that the agent pulled; for engines shared with other users
	ReclaimUsed   Reclaim = "used"   // also images that steps created or pulled, unnamed images, and the build cache
	ReclaimAll    Reclaim = "all"    // everything
)

// Reclaims lists the valid policies.
var Reclaims = []Reclaim{ReclaimPulled, ReclaimUsed, ReclaimAll}

// danglingGrace protects new unnamed images, which a running build may still need.
const danglingGrace = 10 * time.Minute

var _ runtime.Reclaimer = (*Runtime)(nil)

// foreign reports whether the policy forbids deleting an image with these names. An operator's image may exist
// nowhere else, so a step that only runs it does not make it the agent's.
func (c Reclaim) foreign(r imageRecord, names []string) bool {
	switch c {
	case ReclaimAll:
		return false
	case ReclaimUsed:
		if len(names) == 0 || r.Pulled {
			return false
		}
		isOperators := len(r.NamedBySteps) == 0 && slices.ContainsFunc(names, func(name string) bool { return !imagenames.Internal(name) })
		return isOperators || r.Used.IsZero()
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

// listTries is how often listImages asks.
const listTries = 5

// listImages repeats a request that the containerd store fails because another one has deleted an image meanwhile.
func (r *Runtime) listImages(ctx context.Context) (all []image.Summary, err error) {
	for range listTries {
		all, err = r.api().ImageList(ctx, image.ListOptions{})
		if !errdefs.IsNotFound(err) && !errdefs.IsInternal(err) {
			break
		}
	}
	return all, err
}

func (r *Runtime) images(ctx context.Context) ([]runtime.Kept, error) {
	// Read this first: a step that ends in between has then recorded its last use in the ledger.
	live, liveErr := r.live(ctx)
	listed := r.ledger.now()
	all, err := r.listImages(ctx)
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
	records := r.ledger.reconcile(ids, listed)
	var out []runtime.Kept
	for _, i := range all {
		rec, refs := records[i.ID], references(i)
		k := runtime.Kept{Kind: runtime.KeptImage, ID: i.ID, Bytes: i.Size, Used: rec.Seen, InUse: busy[i.ID] || r.ledger.held(i.ID) || live.mayInclude(i.ID, refs, rec.Pulled)}
		k.InUse = k.InUse || slices.ContainsFunc(refs, releaseimage.IsName)
		if rec.Used.After(k.Used) {
			k.Used = rec.Used
		}
		if len(refs) > 0 {
			k.Name = refs[max(slices.IndexFunc(refs, func(ref string) bool { return !releaseimage.IsName(ref) }), 0)]
		} else {
			k.Kind, k.Name = runtime.KeptDangling, i.ID
			k.InUse = k.InUse || r.ledger.now().Sub(rec.Seen) < danglingGrace
		}
		k.Foreign = r.cfg.Reclaim.foreign(rec, refs)
		k.Only = !rec.Pulled && len(refs) > 0 && r.cfg.Reclaim != ReclaimAll
		out = append(out, k)
	}
	return out, liveErr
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
		return r.ledger.remove(k.ID, func() error { return r.removeImage(ctx, k.ID) })
	case runtime.KeptBuild:
		return r.pruneBuilds(ctx, k.ID)
	default:
		return ci.Errorf(ci.Invalid, "the engine keeps no %q", k.Kind)
	}
}

// removeImage removes an image's names one by one, without force. The engine deletes the image with
// its last name, unless a container uses it.
func (r *Runtime) removeImage(ctx context.Context, id string) error {
	used, err := r.api().ContainerList(ctx, container.ListOptions{All: true, Filters: filters.NewArgs(filters.Arg("ancestor", id))})
	if err != nil {
		return fmt.Errorf("cannot check whether a container uses the image: %w", err)
	}
	// The ancestor filter also matches containers of derived images.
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
	if slices.ContainsFunc(refs, releaseimage.IsName) {
		return runtime.ErrInUse
	}
	if live, _ := r.live(ctx); live.mayInclude(id, refs, r.ledger.pulled(id)) {
		return runtime.ErrInUse
	}
	for _, ref := range append(refs, id) {
		_, err := r.api().ImageRemove(ctx, ref, image.RemoveOptions{PruneChildren: true})
		switch {
		case errdefs.IsNotFound(err): // already deleted with an earlier name
		case errdefs.IsConflict(err):
			return fmt.Errorf("%w: %w", runtime.ErrInUse, err)
		case err != nil:
			return fmt.Errorf("cannot delete the image: %w", err)
		}
	}
	return nil
}

// acquireImage resolves the step's image and protects it from disk clean-up until release.
func (r *Runtime) acquireImage(ctx context.Context, s runtime.Spec) (img localImage, release func(), err error) {
	ahead := r.pulledAhead(ctx, s)
	if ahead != nil {
		return *ahead, func() {}, nil
	}
	ctx, finish := preparation.Start(ctx, "image", s.Image)
	defer finish()
	pulledID := "" // kept across retries, which find the image already present
	for {
		version := r.ledger.version()
		if img, err = r.resolve(ctx, s); err != nil {
			return img, nil, err
		}
		if img.pulled {
			pulledID = img.id
		}
		release, ok, err := r.ledger.hold(ctx, img.id, version, img.id == pulledID)
		if err != nil {
			return img, nil, err
		}
		if ok {
			warnIfOutdated(s, img)
			return img, release, nil
		}
	}
}

// maxResolves limits the tries for a name whose images keep being deleted.
const maxResolves = 5

// withImage calls create with the image of a spec. With the containerd store, a build that takes an image's only name
// deletes the image. If that makes create fail, nothing has used or recorded the image yet, so the name is resolved
// again. create is then told to replace what it has left.
func (r *Runtime) withImage(ctx context.Context, s runtime.Spec, create func(img localImage, replace bool) error) error {
	for try := 1; ; try++ {
		img, release, err := r.acquireImage(ctx, s)
		if err != nil {
			return err
		}
		err = create(img, try > 1)
		release()
		if err == nil || try == maxResolves || !r.isGone(ctx, img.id) {
			return err
		}
	}
}

func (r *Runtime) isGone(ctx context.Context, id string) bool {
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	_, err := r.api().ImageInspect(ctx, id)
	return errdefs.IsNotFound(err)
}

// usedTimeout bounds Used. Images that it does not reach count as the operator's.
const usedTimeout = 10 * time.Second

// Used records that a step has created or used the named images, if they exist. before maps each
// name to its previous image ID. An unchanged ID may mean that the step's build failed, so it does
// not make an operator's image reclaimable.
func (r *Runtime) Used(ctx context.Context, before map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, usedTimeout)
	defer cancel()
	for name, old := range before {
		if i, err := r.api().ImageInspect(ctx, name); err == nil {
			r.ledger.noteUse(i.ID, i.ID != old)
		}
	}
}

// Arrived records an image that a step has created on another engine, and that the agent has copied to this one.
func (r *Runtime) Arrived(id string) {
	r.ledger.noteUse(id, true)
	r.ledger.noteNamed(id, id)
}

// parseReclaim applies the default and rejects unknown policies.
func parseReclaim(c Reclaim) (Reclaim, error) {
	c = cmp.Or(c, ReclaimUsed)
	if !slices.Contains(Reclaims, c) {
		return c, ci.FieldErrorf(ci.Invalid, "reclaim", "cannot reclaim %q: use pulled, used or all", c)
	}
	return c, nil
}
