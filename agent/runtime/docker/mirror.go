package docker

import (
	"context"
	"net/http"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	imagetypes "github.com/docker/docker/api/types/image"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/internal/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The agent does not configure the host's engine. It pulls a public image by digest under the mirror's name, and
// adds the origin's tag. An engine cannot add a name with a digest, so inspect and find translate those.

// loopbackClient uses no proxy.
var loopbackClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// askMirror reports whether the cluster's mirror offers an image that has either a tag or a digest.
func askMirror(ctx context.Context, s runtime.Spec, named reference.Named) (mirrorref.Image, bool) {
	if s.Registry == nil {
		return mirrorref.Image{}, false
	}
	version := named.String()[len(named.Name())+1:]
	image, ok := mirrorref.Resolve(ctx, loopbackClient, s.Registry.Login(), named.Name(), version)
	// Only a step has a log for the warning. A deployment must not silently get an older image.
	return image, ok && (image.Warning == "" || s.Say != nil)
}

// fetch is pull, through the cluster's mirror if possible.
func (r *Runtime) fetch(ctx context.Context, s runtime.Spec) (proof string, err error) {
	named, err := reference.ParseDockerRef(s.Image)
	if err != nil {
		return r.pull(ctx, s) // which explains the name
	}
	image, ok := askMirror(ctx, s, named)
	if !ok {
		return r.pull(ctx, s)
	}
	err = r.pullMirrored(ctx, s, named, image.Digest)
	if err == nil {
		if image.Warning != "" {
			s.Say("warning: image " + s.Image + " may be out of date: " + image.Warning)
		}
		return pullProof(s, named, login{}), nil
	}
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	r.cfg.Log.Warn("cannot pull an image from the cluster's mirror", "image", s.Image, "error", err)
	if s.Say != nil {
		s.Say("cannot pull " + s.Image + " from the cluster's mirror; trying " + reference.Domain(named))
	}
	return r.pull(ctx, s)
}

func (r *Runtime) pullMirrored(ctx context.Context, s runtime.Spec, named reference.Named, digest string) error {
	endpoint := s.Registry.Login()
	s.Image = mirrorref.Name(endpoint.Registry, named.Name()) + "@" + digest
	s.Registries = []ci.RegistryLogin{endpoint}
	img, err := r.inspect(ctx, s.Image)
	if errdefs.IsNotFound(err) {
		_, err = r.pull(ctx, s)
		if err == nil {
			img, err = r.inspect(ctx, s.Image)
		}
	}
	_, tagged := named.(reference.Tagged)
	if err != nil || !tagged {
		return err
	}
	r.book.note(img.id, reference.FamiliarString(named), func(r *imageRecord) *[]string { return &r.MirroredTags })
	ctx, cancel := r.patient(ctx)
	defer cancel()
	return r.api().ImageTag(ctx, s.Image, named.String())
}

// find inspects the image of a spec. It also finds a digest that was pulled through the mirror.
func (r *Runtime) find(ctx context.Context, s runtime.Spec) (found, error) {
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
func (r *Runtime) lostMirrorName(name string, img found) bool {
	return img.digest == img.id && slices.Contains(r.book.record(img.id).MirroredTags, familiar(name))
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
	r.book.mu.Lock()
	for _, record := range r.book.images {
		tags = append(tags, record.MirroredTags...)
	}
	r.book.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, usedWait)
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
