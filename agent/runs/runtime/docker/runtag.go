package docker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// hostTag is what a step's tag means on the host.
type hostTag struct {
	named reference.Named
	image localImage // empty if the host lacks the tag
	// usable is set if the step may run image without asking its registry.
	usable bool
	// local is set if image was built or loaded on the host, and byStep if a step has done that.
	local, byStep bool
}

// isOperators reports whether the operator has built or loaded the image, which is then never looked up.
func (t hostTag) isOperators() bool { return t.usable && t.local && !t.byStep }

func (r *Runtime) inspectTag(ctx context.Context, s runtime.Spec) (t hostTag, err error) {
	name, inCluster := clusterName(s, s.Image)
	t.named, err = reference.ParseDockerRef(name)
	if err != nil {
		return t, pullProblem(ci.Errorf(ci.Invalid, "cannot use the image name %q: %w", s.Image, err))
	}
	if inCluster {
		return t, nil
	}
	t.image, err = r.inspect(ctx, s.Image)
	if errdefs.IsNotFound(err) {
		return t, nil
	}
	if err != nil {
		return t, err
	}
	t.usable = r.mayUse(s, t.image)
	t.local = r.isLocal(ctx, t.named, t.image)
	if t.local {
		t.image.digest = t.image.id
	}
	t.byStep = slices.Contains(r.ledger.record(t.image.id).NamedBySteps, familiar(s.Image))
	return t, nil
}

// resolveTag is resolve for a tag, which means one digest in all steps of a run.
func (r *Runtime) resolveTag(ctx context.Context, s runtime.Spec) (localImage, error) {
	host, err := r.inspectTag(ctx, s)
	if err != nil || host.isOperators() {
		return host.image, err
	}
	var pulled localImage // by the lookup
	current := ""         // the digest that this step has got from the registry
	tag, err := runimage.ResolveTag(ctx, s.Tags, runimage.Name(host.named.String()), func(ctx context.Context) (digest, outdated string, err error) {
		current, err = r.currentDigest(ctx, s, host)
		if !errors.Is(err, errAskEngine) {
			return current, "", err
		}
		pulled, err = r.pullOrLastKnown(ctx, s, host)
		return pulled.registryDigest(), pulled.outdated, err
	})
	if err != nil {
		return localImage{}, asPullProblem(err)
	}
	img := pulled
	if pulled.id == "" || pulled.registryDigest() != tag.Digest {
		img, err = r.resolveDigest(ctx, s, host, tag.Digest, current == tag.Digest)
	}
	if tag.Digest != "" {
		img.outdated = tag.Outdated
	}
	return img, err
}

// pullOrLastKnown has the engine resolve a tag, which explains any failure. During an outage, it returns the host's image.
func (r *Runtime) pullOrLastKnown(ctx context.Context, s runtime.Spec, host hostTag) (localImage, error) {
	if !host.usable {
		return r.pullImage(ctx, s, pullStall)
	}
	img, err := r.pullImage(ctx, s, originWait)
	problem, ofPull := errors.AsType[*runtime.Problem](err)
	if !ofPull || problem.Reason != ci.ReasonImagePull {
		return img, err
	}
	img = host.image
	switch {
	case host.local:
		img.outdated = fmt.Sprintf("using the one that another run has built on this host: %s", problem.Err)
	case ci.KindOf(err) == ci.NotFound, ci.KindOf(err) == ci.Forbidden:
		return localImage{}, pullProblem(fmt.Errorf("%w; to run this host's copy, set `pull: never`", problem.Err))
	default:
		img.outdated = fmt.Sprintf("using its last known digest %s: %s", img.registryDigest(), problem.Err)
	}
	return img, nil
}

// resolveDigest returns the image that a tag means in the run. isCurrent says that the registry has just confirmed the digest.
func (r *Runtime) resolveDigest(ctx context.Context, s runtime.Spec, host hostTag, digest string, isCurrent bool) (localImage, error) {
	if host.usable && host.image.registryDigest() == digest {
		return host.image, nil
	}
	pinned := s
	pinned.Image = reference.FamiliarName(host.named) + "@" + digest
	img, err := r.resolve(ctx, pinned)
	problem, ok := errors.AsType[*runtime.Problem](err)
	if ok {
		return localImage{}, &runtime.Problem{Reason: problem.Reason, Err: fmt.Errorf("image %s: %w", s.Image, problem.Err)}
	}
	_, inCluster := clusterName(s, s.Image)
	if err != nil || inCluster {
		return img, err
	}
	// The host's tag records the last known digest, so the retry of an old run must not move it back.
	isNewest := isCurrent || img.pulled || host.image.id == ""
	if !isNewest || host.local {
		return img, nil
	}
	if isMirrored(img.digest, img.repoDigests) {
		return img, r.tagMirrored(ctx, img, host.named)
	}
	r.notePulledFrom(s.Image, &img)
	return img, r.tag(ctx, img, host.named)
}

// registryDigest returns the image's digest without its repository, or "" if it is in no registry.
func (img localImage) registryDigest() string {
	if img.digest == img.id {
		return ""
	}
	return runimage.Digest(img.digest)
}

// asPullProblem keeps the reason of an error that has one.
func asPullProblem(err error) error {
	_, hasReason := errors.AsType[*runtime.Problem](err)
	if hasReason || errors.Is(err, context.Canceled) {
		return err
	}
	return pullProblem(err)
}

// warnIfOutdated tells the step's log that the registry has not confirmed its image.
func warnIfOutdated(s runtime.Spec, img localImage) {
	if img.outdated != "" && s.Say != nil {
		s.Say(mirrorref.Outdated(s.Image, img.outdated))
	}
}
