package docker

import (
	"context"
	"errors"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// Identify returns the ImageDigest that Prepare would report for the image of s, and pulls nothing. inRun is the digest
// that the run has for its tag, or "".
func (r *Runtime) Identify(ctx context.Context, s runtime.Spec, inRun string) (string, error) {
	if !runimage.FollowsTag(s.Image, s.Pull) {
		return r.identifyByPolicy(ctx, s)
	}
	host, err := r.inspectTag(ctx, s)
	if err != nil || host.isOperators() {
		return host.image.id, err
	}
	if inRun != "" && s.Fork { // it may lack the right to an image that the run knows
		s.Image = host.named.Name() + "@" + inRun
		return r.identifyByPolicy(ctx, s)
	}
	digest := inRun
	if digest == "" {
		digest, err = r.currentDigest(ctx, s, host)
	}
	if errors.Is(err, errAskEngine) {
		digest, err = r.inspectRemote(ctx, s, host.named)
	}
	if err != nil {
		return "", err
	}
	return host.named.Name() + "@" + digest, nil
}

// identifyByPolicy asks the registry only if the host lacks the image, or the step has `pull: always`.
func (r *Runtime) identifyByPolicy(ctx context.Context, s runtime.Spec) (string, error) {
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
	digest, err := r.inspectRemote(ctx, s, named)
	if err != nil {
		return "", err
	}
	return named.Name() + "@" + digest, nil
}

// inspectRemote has the engine ask the registry for a digest.
func (r *Runtime) inspectRemote(ctx context.Context, s runtime.Spec, named reference.Named) (string, error) {
	with := loginFor(ctx, s, reference.Domain(named))
	remote, err := r.api().DistributionInspect(ctx, named.String(), with.encoded)
	if err != nil {
		return "", explainPull(s.Image, named, with, err)
	}
	return remote.Descriptor.Digest.String(), nil
}
