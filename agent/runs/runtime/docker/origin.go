package docker

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The classic image store lists a digest only for an image that was pulled or pushed. The
// containerd store, the default from Docker 29, derives REPOSITORY@ID from every tag, so there a
// digest does not show that a registry has the image.

const (
	// identityAPI is the first API version in which the engine reports where an image came from.
	identityAPI = "1.53"
	// registryWait bounds isUnpublished, so that a host without a route to the registry can deploy.
	registryWait = 15 * time.Second
)

// derivedRepository returns the repository of a tag whose digest the containerd store has derived, or "".
// The classic store's IDs are digests of a configuration, which never equal that of a manifest.
func derivedRepository(name string, img localImage) string {
	named, err := reference.ParseNormalizedNamed(name)
	if _, pinned := named.(reference.Digested); err != nil || pinned || !strings.HasSuffix(img.digest, "@"+img.id) {
		return ""
	}
	return named.Name()
}

// checkOrigin replaces a derived digest by the ID if the image is not from that repository,
// and marks the digest as unproven if the engine cannot tell.
func (r *Runtime) checkOrigin(ctx context.Context, name string, img *localImage) {
	repository := derivedRepository(name, *img)
	if repository == "" || slices.Contains(r.ledger.record(img.id).PulledFrom, repository) {
		return
	}
	sources, known := r.sources(ctx, img.id)
	if img.unproven = !known; known && !slices.Contains(sources, repository) {
		img.digest = img.id
	}
}

// notePulledFrom records that a pull has proven an image's digest.
func (r *Runtime) notePulledFrom(name string, img *localImage) {
	if repository := derivedRepository(name, *img); repository != "" {
		img.unproven = false
		r.ledger.note(img.id, repository, func(r *imageRecord) *[]string { return &r.PulledFrom })
	}
}

// sources returns the repositories that the engine has pulled an image from or pushed it to.
func (r *Runtime) sources(ctx context.Context, id string) (repositories []string, known bool) {
	ping, err := r.api().Ping(ctx)
	if err != nil || versions.LessThan(ping.APIVersion, identityAPI) {
		return nil, false
	}
	// The client library negotiates an older version, and its types lack the field.
	api, err := client.NewClientWithOpts(client.FromEnv, client.WithHost(r.api().DaemonHost()), client.WithVersion(identityAPI))
	if err != nil {
		return nil, false
	}
	defer func() { _ = api.Close() }()
	var raw bytes.Buffer
	if _, err := api.ImageInspect(ctx, id, client.ImageInspectWithRawResponse(&raw)); err != nil {
		return nil, false
	}
	var image struct {
		Identity struct{ Pull []struct{ Repository string } }
	}
	if json.Unmarshal(raw.Bytes(), &image) != nil {
		return nil, false
	}
	for _, pull := range image.Identity.Pull {
		repositories = append(repositories, pull.Repository)
	}
	return repositories, true
}

// isUnpublished reports whether no registry has an image. If the engine cannot tell, it asks the registry for the image's
// digest. Unlike a pull of the tag, that cannot replace a local image by an unrelated one of the same name.
// A registry that is overloaded or failing leaves the question open, which is an error.
func (r *Runtime) isUnpublished(ctx context.Context, s runtime.Spec, img localImage) (bool, error) {
	if !img.unproven {
		return img.digest == img.id, nil
	}
	named, err := reference.ParseNormalizedNamed(img.digest)
	if err != nil {
		return false, pullProblem(err)
	}
	registry := reference.Domain(named)
	bounded, cancel := context.WithTimeout(ctx, registryWait)
	defer cancel()
	_, err = r.api().DistributionInspect(bounded, img.digest, loginFor(bounded, s, registry).encoded)
	if !isRegistryFault(err) {
		return err != nil, nil
	}
	_, mirrored := askMirror(ctx, s, named)
	if mirrored {
		return false, nil
	}
	return false, pullProblem(ci.Errorf(ci.Unavailable,
		"cannot tell whether image %s on this host was built here or is an old copy from %s, which is failing or limits requests; "+
			"try again, or deploy the host's image as %s (the engine says: %w)", s.Image, registry, img.id, err))
}
