package docker

import (
	"context"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ResolveImage puts the image of a service on the host and returns its ID and digest. It
// reads Image, Tenant, Registries, Registry and Restricted of the spec. Disk clean-up spares the image
// until release.
//
// A tag is resolved at its registry each time. The exception is a local image that is in no
// registry: it is used if its name has no registry host, or if the pull fails.
func (r *Runtime) ResolveImage(ctx context.Context, s runtime.Spec) (id, digest string, release func(), err error) {
	if _, ok := clusterName(s, s.Image); ok {
		img, release, err := r.acquireImage(ctx, s)
		return img.id, img.digest, release, err
	}
	local, err := r.inspect(ctx, s.Image)
	if err != nil && !errdefs.IsNotFound(err) {
		return "", "", nil, err
	}
	present := err == nil
	unpublished := false
	if present && r.mayUse(s, local) {
		unpublished, err = r.isUnpublished(ctx, s, local)
		if err != nil {
			return "", "", nil, err
		}
	}
	named, _ := reference.ParseNormalizedNamed(s.Image) // the pull explains an invalid name
	_, pinned := named.(reference.Digested)
	switch {
	case strings.HasPrefix(s.Image, "sha256:"):
		if !present || !r.mayUseID(ctx, s, local) {
			return "", "", nil, pullProblem(ci.Errorf(ci.NotFound,
				"image %s is in no registry and is not available on this host; push it to a registry and deploy it from there", s.Image))
		}
		s.Pull, s.Restricted = ci.PullNever, false
	case pinned:
	case unpublished && named != nil && !strings.HasPrefix(s.Image, reference.Domain(named)+"/"):
		// Docker Hub may have an unrelated image of the same name.
		s.Pull = ci.PullNever
	default:
		s.Pull = ci.PullAlways
	}
	img, release, err := r.acquireImage(ctx, s)
	if err != nil && s.Pull == ci.PullAlways && unpublished && ctx.Err() == nil {
		s.Pull = ci.PullNever
		img, release, err = r.acquireImage(ctx, s)
	}
	if err != nil {
		return "", "", nil, err
	}
	if img.unproven && unpublished {
		img.digest = img.id
	}
	if img.digest == img.id {
		r.ledger.notePull(img.id, deployProof(s))
	}
	return img.id, img.digest, release, nil
}

// deployProof records that a tenant has deployed a local image. It keeps a rollback
// possible after the image's tag has moved to another one.
func deployProof(s runtime.Spec) string { return "deployed by " + string(s.Tenant) }

// mayUseID reports whether a tenant may run an image that it names by ID.
func (r *Runtime) mayUseID(ctx context.Context, s runtime.Spec, img localImage) bool {
	return !s.Restricted && !ofOtherTenant(s, img) || slices.Contains(r.ledger.record(img.id).PulledBy, deployProof(s)) ||
		slices.ContainsFunc(img.names, func(name string) bool {
			if _, inCluster := clusterName(s, name); inCluster {
				return false
			}
			// Only under a name does an image show whether it comes from a registry.
			s.Image = name
			named, err := r.find(ctx, s)
			return err == nil && named.id == img.id && r.mayUse(s, named)
		})
}
