package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/image"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/releaseimage"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// localImage describes an image on the host.
type localImage struct {
	id     string
	digest string   // repository@sha256:..., or the id
	user   string   // the image's USER, may be empty
	home   string   // its HOME variable, may be empty
	pulled bool     // this call pulled it, and the host did not have it before
	argv   []string // the image's entry point and its arguments, may be empty
	names  []string // its tags and digests, normalized by familiar
	// volumes are the directories that it declares as volumes.
	volumes []string
	// unproven says that digest may be one that the engine derived from a tag; see checkOrigin.
	unproven bool
	platform string // such as linux/arm64; empty if the image does not say
	// repoDigests are as the engine lists them, with the mirror's names.
	repoDigests []string
	loaded      bool // the containerd store has it from `docker load`
	// outdated says why its registry has not confirmed that the tag still means this image.
	outdated string
}

// resolve returns the step's image, and pulls it if the pull policy or access rules require that.
func (r *Runtime) resolve(ctx context.Context, s runtime.Spec) (localImage, error) {
	name, policy := s.Image, s.Pull
	if s.Builder {
		return r.resolveBuilder(ctx)
	}
	if s.Tags != nil && runimage.FollowsTag(name, policy) {
		return r.resolveTag(ctx, s)
	}
	if canonical, ok := clusterName(s, name); ok {
		return r.resolveCluster(ctx, s, canonical)
	}
	if name == "" {
		return localImage{}, pullProblem(ci.Errorf(ci.Invalid, "cannot run a container without an image"))
	}
	if policy != ci.PullAlways {
		f, err := r.find(ctx, s)
		if err == nil && r.mayUse(s, f) || err != nil && !errdefs.IsNotFound(err) {
			return f, err
		}
		if policy == ci.PullNever && s.Restricted { // do not reveal whether the image exists
			return localImage{}, pullProblem(ci.Errorf(ci.NotFound,
				"cannot find image %s among those that a run without host access may use on this host, and `pull: never` forbids pulling it; allow the pull", name))
		}
		if policy == ci.PullNever {
			return f, pullProblem(ci.Errorf(ci.NotFound,
				"cannot find image %s on this host, and `pull: never` forbids pulling it; build it there first, or allow the pull", name))
		}
	}
	return r.pullImage(ctx, s, pullStall)
}

// pullImage pulls the step's image and returns it. wait limits the time until the registry's first answer.
func (r *Runtime) pullImage(ctx context.Context, s runtime.Spec, wait time.Duration) (localImage, error) {
	name := s.Image
	before, _ := r.find(ctx, s) // an image that the operator pulled must not count as the agent's
	previous := ""
	for range maxResolves {
		got, unconfirmed, err := r.fetch(ctx, s, wait)
		if unconfirmed != nil {
			return r.useUnconfirmed(ctx, s, *unconfirmed, err)
		}
		if err == nil && got.proof == "" && s.Restricted {
			got.proof, err = r.proveAccess(ctx, s)
		}
		if err != nil {
			return localImage{}, err
		}
		f, err := r.find(ctx, s)
		if errdefs.IsNotFound(err) {
			err = pullProblem(ci.Errorf(ci.NotFound, "cannot find image %s right after it was pulled: another process removes images on this host", name))
		}
		if err != nil {
			return localImage{}, err
		}
		// The classic store leaves a digest with the platform that was pulled first, so another shows only by its repetition.
		if got.is(f) || f.id == previous {
			f.pulled = f.id != before.id
			r.ledger.notePull(f.id, got.proof)
			r.notePulledFrom(name, &f)
			return f, nil
		}
		previous = f.id
	}
	return localImage{}, pullProblem(ci.Errorf(ci.Conflict,
		"cannot use image %s: after each pull, another process on this host has given that name to another image; name it by its digest", name))
}

// pullResult describes a pull that has succeeded.
type pullResult struct {
	proof  string // see pullProof
	digest string // empty if the engine has reported none
}

// is reports whether an image is the pulled one. A build can take its tag as soon as the pull ends.
func (p pullResult) is(img localImage) bool {
	return p.digest == "" || slices.ContainsFunc(img.repoDigests, func(d string) bool { return strings.HasSuffix(d, "@"+p.digest) })
}

// inspect describes a local image. It returns not-found errors unwrapped, for resolve, and all
// others as a runtime.Problem.
func (r *Runtime) inspect(ctx context.Context, name string) (localImage, error) {
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	i, err := r.api().ImageInspect(ctx, name)
	switch {
	case errdefs.IsNotFound(err):
		return localImage{}, err
	case errdefs.IsInvalidArgument(err):
		return localImage{}, pullProblem(ci.Errorf(ci.Invalid, "cannot use the image name %q: %w", name, err))
	case ctx.Err() != nil:
		return localImage{}, infra(context.Cause(ctx), "inspect image %s", name)
	case err != nil:
		return localImage{}, infra(err, "inspect image %s", name)
	}
	f := localImage{id: i.ID, digest: pickDigest(mirrorref.Origin(name), originNames(i.RepoDigests), i.ID), repoDigests: i.RepoDigests}
	f.names = originNames(slices.Concat(i.RepoTags, i.RepoDigests))
	f.names = slices.DeleteFunc(f.names, releaseimage.IsName) // these say nothing about its origin, or who may use it
	if i.Os != "" && i.Architecture != "" {
		f.platform = i.Os + "/" + i.Architecture
	}
	f.loaded = i.Descriptor != nil && i.Descriptor.Annotations[loadedAnnotation] != ""
	if i.Config != nil {
		f.user, f.home = i.Config.User, homeIn(i.Config.Env)
		f.argv = slices.Concat(i.Config.Entrypoint, i.Config.Cmd)
		f.volumes = slices.Collect(maps.Keys(i.Config.Volumes))
	}
	if r.lostMirrorName(name, f) {
		return localImage{}, r.dropTag(ctx, name)
	}
	if !isMirrored(f.digest, i.RepoDigests) {
		r.checkOrigin(ctx, name, &f)
	}
	return f, nil
}

// pickDigest returns the image's digest in the repository of name, or id if it has none there.
func pickDigest(name string, digests []string, id string) string {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return id
	}
	for _, d := range digests {
		other, err := reference.ParseNormalizedNamed(d)
		if err != nil || other.Name() != named.Name() {
			continue
		}
		asked, exact := named.(reference.Digested)
		has, ok := other.(reference.Digested)
		if !exact || ok && has.Digest() == asked.Digest() {
			return d
		}
	}
	return id
}

// pull has the engine fetch the step's image. The proof is empty if the engine may not
// have asked the registry: the classic store answers a pull by digest from its cache, whatever the login.
func (r *Runtime) pull(ctx context.Context, s runtime.Spec, wait time.Duration) (pullResult, error) {
	got, err := r.pullWithin(ctx, s, wait)
	// The registry proxy has noticed a damaged layer too, and now avoids the bucket. The containerd store resumes
	// the damaged download until its garbage collector has run, which the failure has scheduled.
	for _, pause := range []time.Duration{time.Second, 3 * time.Second} {
		if !isDamagedLayer(err) || !retry.Pause(ctx, pause) {
			break
		}
		got, err = r.pullWithin(ctx, s, wait)
	}
	return got, err
}

// pullWithin is one try of pull. wait limits the time until the registry's first answer.
func (r *Runtime) pullWithin(ctx context.Context, s runtime.Spec, wait time.Duration) (pullResult, error) {
	name := s.Image
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return pullResult{}, pullProblem(ci.Errorf(ci.Invalid, "cannot use the image name %q: %w", name, err))
	}
	r.cfg.Log.Info("pulling an image", "image", name)
	with := loginFor(ctx, s, reference.Domain(named))
	watched, watch, stop := watchPull(ctx)
	defer stop()
	watched, cancel := context.WithCancelCause(watched)
	defer cancel(nil)
	silence := time.AfterFunc(wait, func() { cancel(fmt.Errorf("timeout: the pull has made no progress for at least %s", wait)) })
	body, err := r.api().ImagePull(watched, name, image.PullOptions{RegistryAuth: with.encoded})
	silence.Stop()
	if err == nil {
		err = errors.Join(watch.follow(body), body.Close())
	}
	if err == nil {
		_, pinned := named.(reference.Digested)
		if pinned && !watch.addedImage() {
			return pullResult{}, nil
		}
		return pullResult{pullProof(s, named, with), watch.digest}, nil
	}
	if ctx.Err() != nil {
		return pullResult{}, context.Cause(ctx)
	}
	if watched.Err() != nil {
		err = context.Cause(watched)
	}
	if lacksPlatform(err) {
		return pullResult{}, r.missingPlatform(ctx, name, with)
	}
	return pullResult{}, explainPull(name, named, with, err)
}

// awaitPull reads a progress stream to its end, and returns the failure that its last message reports.
func awaitPull(body io.Reader) error {
	return readProgress(body, func(*progressMessage) {})
}

func pullProblem(err error) error {
	p := &runtime.Problem{Reason: ci.ReasonImagePull, Err: err}
	if reasonOf(err) == ci.ReasonDiskFull {
		p.Reason = ci.ReasonDiskFull
	}
	return p
}
