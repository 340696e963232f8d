package docker

import (
	"context"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Identify returns the ImageDigest that Prepare would report for the image of s. It follows the
// pull policy as resolve does, but only asks the registry where that would pull.
func (r *Runtime) Identify(ctx context.Context, s runtime.Spec) (string, error) {
	named, err := reference.ParseDockerRef(s.Image)
	if err != nil {
		return "", ci.Errorf(ci.Invalid, "cannot use the image name %q: %w", s.Image, err)
	}
	if s.Pull != ci.PullAlways {
		local, err := r.find(ctx, s)
		switch {
		case err == nil && r.mayUse(s, local):
			return local.digest, nil
		case err != nil && !errdefs.IsNotFound(err):
			return "", err
		case s.Pull == ci.PullNever:
			return "", ci.Errorf(ci.NotFound, "the host has no such image for this run")
		}
	}
	mirrored, ok := askMirror(ctx, s, named)
	if ok && mirrored.Warning == "" {
		return named.Name() + "@" + mirrored.Digest, nil
	}
	with := loginFor(ctx, s, reference.Domain(named))
	remote, err := r.api().DistributionInspect(ctx, named.String(), with.encoded)
	if err != nil {
		return "", explainPull(s.Image, named, with, err)
	}
	return named.Name() + "@" + remote.Descriptor.Digest.String(), nil
}
