package docker

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	imagetypes "github.com/docker/docker/api/types/image"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The agent does not configure the host's engine. It pulls a public image by digest under the mirror's name, and
// adds the origin's tag. An engine cannot add a name with a digest, so inspect and find translate those.

// originWait is how long a step waits for a silent registry if the mirror or the host has an unconfirmed image.
const originWait = 20 * time.Second

// loopbackClient uses no proxy.
var loopbackClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// askMirror reports whether the cluster's mirror offers an image that has either a tag or a digest.
func askMirror(ctx context.Context, s runtime.Spec, named reference.Named) (mirrorref.Image, bool) {
	if s.Registry == nil {
		return mirrorref.Image{}, false
	}
	version := named.String()[len(named.Name())+1:]
	return mirrorref.Resolve(ctx, loopbackClient, s.Registry.Login(), named.Name(), version)
}

// fetch is pull, through the cluster's mirror if the origin has confirmed its image. If the origin is
// unavailable to the step's own login too, fetch returns that error with the mirror's unconfirmed image.
func (r *Runtime) fetch(ctx context.Context, s runtime.Spec, wait time.Duration) (got pullResult, unconfirmed *mirrorref.Image, err error) {
	var image mirrorref.Image
	offered := false
	named, err := reference.ParseDockerRef(s.Image)
	if err == nil { // otherwise, pull explains the name
		image, offered = askMirror(ctx, s, named)
	}
	switch {
	case offered && image.Warning == "":
		err = r.pullConfirmed(ctx, s, named, image)
		if err == nil {
			return pullResult{pullProof(s, named, login{}), image.Digest}, nil, nil
		}
		if ctx.Err() != nil {
			return pullResult{}, nil, context.Cause(ctx)
		}
		r.cfg.Log.Warn("cannot pull an image from the cluster's mirror", "image", s.Image, "error", err)
		if s.Say != nil {
			s.Say("cannot pull " + s.Image + " from the cluster's mirror; trying " + reference.Domain(named))
		}
	case offered && s.Say != nil: // only a step has a log for the warning; a deployment must not silently get an older image
		got, err = r.pullWithin(ctx, s, originWait)
		answered := err == nil || ci.KindOf(err) == ci.NotFound || ci.KindOf(err) == ci.Forbidden
		if answered || ctx.Err() != nil {
			return got, nil, err
		}
		return pullResult{}, &image, err
	}
	got, err = r.pull(ctx, s, wait)
	return got, nil, err
}

// pullConfirmed pulls the mirror's image and gives it the step's tag.
func (r *Runtime) pullConfirmed(ctx context.Context, s runtime.Spec, named reference.Named, image mirrorref.Image) error {
	before, _ := r.inspect(ctx, s.Image) // empty if the host lacks it
	img, err := r.pullMirrored(ctx, s, named, image.Digest)
	_, tagged := named.(reference.Tagged)
	if err != nil || !tagged {
		return err
	}
	now, _ := r.inspect(ctx, s.Image)
	if now.id == before.id || now.id == img.id {
		return r.tagMirrored(ctx, img, named)
	}
	// Another pull has moved the tag during the download, perhaps to a newer image.
	image, offered := askMirror(ctx, s, named)
	if !offered || image.Warning != "" {
		return ci.Errorf(ci.Conflict, "the tag has moved during the pull")
	}
	return r.pullConfirmed(ctx, s, named, image)
}

// useUnconfirmed returns the image for a tag whose origin has failed with cause. The host's own image is used if it may be newer
// than the mirror's. A host that lacks the tag does not get it, because later steps would use it without a warning.
func (r *Runtime) useUnconfirmed(ctx context.Context, s runtime.Spec, image mirrorref.Image, cause error) (localImage, error) {
	named, _ := reference.ParseDockerRef(s.Image) // fetch has parsed it
	own, err := r.inspect(ctx, s.Image)
	if err != nil && !errdefs.IsNotFound(err) {
		return localImage{}, err
	}
	fromRegistry := own.digest != own.id
	if fromRegistry && r.mayUse(s, own) && !image.MayReplace(own.repoDigests) {
		own.outdated = image.Warning + "; using the image on this host"
		return own, nil
	}
	img, err := r.pullMirrored(ctx, s, named, image.Digest)
	if err != nil {
		r.cfg.Log.Warn("cannot pull an image from the cluster's mirror", "image", s.Image, "error", err)
		return localImage{}, cause
	}
	r.ledger.notePull(img.id, pullProof(s, named, login{}))
	img.outdated = image.Warning
	now, _ := r.inspect(ctx, s.Image) // another pull may have moved the tag
	if now.id == own.id && image.MayReplace(now.repoDigests) {
		err = r.tagMirrored(ctx, img, named)
	}
	return img, err
}

// pullMirrored puts an image on the host under the mirror's name.
func (r *Runtime) pullMirrored(ctx context.Context, s runtime.Spec, named reference.Named, digest string) (localImage, error) {
	endpoint := s.Registry.Login()
	s.Image = mirrorref.Name(endpoint.Registry, named.Name()) + "@" + digest
	s.Registries = []ci.RegistryLogin{endpoint}
	img, err := r.inspect(ctx, s.Image)
	if !errdefs.IsNotFound(err) {
		return img, err
	}
	_, err = r.pull(ctx, s, pullStall)
	if err != nil {
		return localImage{}, err
	}
	img, err = r.inspect(ctx, s.Image)
	img.pulled = len(slices.Compact(slices.Clone(img.names))) == 1 // with another name, it was here before
	return img, err
}

func (r *Runtime) tagMirrored(ctx context.Context, img localImage, tag reference.Named) error {
	r.ledger.note(img.id, reference.FamiliarString(tag), func(r *imageRecord) *[]string { return &r.MirroredTags })
	return r.tag(ctx, img, tag)
}

func (r *Runtime) tag(ctx context.Context, img localImage, tag reference.Named) error {
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	err := r.api().ImageTag(ctx, img.id, tag.String())
	if err != nil {
		return infra(err, "tag image %s", tag)
	}
	return nil
}

// find inspects the image of a spec. It also finds a digest that was pulled through the mirror.
func (r *Runtime) find(ctx context.Context, s runtime.Spec) (localImage, error) {
	img, err := r.inspect(ctx, s.Image)
	named, _ := reference.ParseDockerRef(s.Image) // nil for an ID
	pinned, ok := named.(reference.Canonical)
	if !errdefs.IsNotFound(err) || !ok || s.Registry == nil {
		return img, err
	}
	mirrored, mirrorErr := r.inspect(ctx, mirrorref.Name(s.Registry.Login().Registry, named.Name())+"@"+pinned.Digest().String())
	if mirrorErr != nil {
		return img, err // not every name is valid below the mirror's
	}
	return mirrored, nil
}

// originNames replaces the mirror's names by the origin's, as the engine would list them.
func originNames(names []string) []string {
	names = slices.Clone(names)
	for i, name := range names {
		names[i] = familiar(mirrorref.Origin(name))
	}
	return names
}

// isMirrored reports whether one of an image's digests shows that the mirror has delivered it under a name.
func isMirrored(name string, digests []string) bool {
	return slices.ContainsFunc(digests, func(digest string) bool {
		origin := mirrorref.Origin(digest)
		return origin != digest && familiar(origin) == name
	})
}

// lostMirrorName reports whether only the tag is left of a pull from the mirror. `docker image prune --all` does that
// to an image that a container uses. It would then look like one built on the host, which is never pulled again.
func (r *Runtime) lostMirrorName(name string, img localImage) bool {
	return img.digest == img.id && slices.Contains(r.ledger.record(img.id).MirroredTags, familiar(name))
}

// dropTag removes a tag, and returns inspect's error for a missing image.
func (r *Runtime) dropTag(ctx context.Context, name string) error {
	_, err := r.api().ImageRemove(ctx, name, imagetypes.RemoveOptions{Force: true})
	if err != nil && !errdefs.IsNotFound(err) {
		return infra(err, "remove the outdated tag %s", name)
	}
	return errdefs.ErrNotFound
}

// dropOrphanedTags applies lostMirrorName to all tags before a build, because the builder inspects its bases itself.
func (r *Runtime) dropOrphanedTags(ctx context.Context) {
	var tags []string
	r.ledger.mu.Lock()
	for _, record := range r.ledger.images {
		tags = append(tags, record.MirroredTags...)
	}
	r.ledger.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, usedTimeout)
	defer cancel()
	for _, tag := range tags {
		_, _ = r.inspect(ctx, tag) // the build notices a broken engine
	}
}

// HasHubMirror reports whether the operator has configured the engine with a mirror of Docker Hub.
func (r *Runtime) HasHubMirror(ctx context.Context) bool {
	info, err := r.api().Info(ctx)
	return err == nil && info.RegistryConfig != nil && len(info.RegistryConfig.Mirrors) > 0
}
