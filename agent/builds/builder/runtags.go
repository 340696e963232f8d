package builder

import (
	"context"
	"net/url"

	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// runTags returns the record of the run's tags, which the agent serves beside the registry.
func (r *clusterRegistry) runTags() runimage.Tags {
	return orders.AttemptTags{Ask: func(ctx context.Context, path string, request, response any) error {
		endpoint := url.URL{Scheme: "http", User: url.UserPassword(r.login.Username, r.login.Password), Host: ci.RegistryHost, Path: path}
		return orders.Post(ctx, r.client, endpoint.String(), request, response)
	}}
}

// resolveTag is lookUp for a tag, which means one digest in all steps of the run.
func (b *builder) resolveTag(ctx context.Context, base base) (string, error) {
	var offer mirrorref.Image
	fetched := "" // the digest that the engine has got by tag
	tag, err := runimage.ResolveTag(ctx, b.registry.runTags(), runimage.Name(base.name), func(ctx context.Context) (digest, outdated string, err error) {
		offer = b.askMirror(ctx, base)
		if isConfirmed(offer) { // other steps need not wait for the download
			return offer.Digest, "", nil
		}
		fetched, outdated, err = b.lookUp(ctx, base, offer)
		return fetched, outdated, err
	})
	if err != nil || tag.Digest == fetched {
		return fetched, err
	}
	if tag.Outdated != "" {
		b.say("%s", mirrorref.Outdated(base.name, tag.Outdated))
	}
	return tag.Digest, b.fetchPinned(ctx, base, tag, offer)
}

// fetchPinned gives the engine the image that the run has for a base's tag. offer is the mirror's answer for the tag, if any.
func (b *builder) fetchPinned(ctx context.Context, base base, tag ci.RunTag, offer mirrorref.Image) error {
	if base.foreign || isClusterImage(base.name) {
		return nil // BuildKit pulls it
	}
	record, _ := b.engine.inspect(ctx, b.recordName(base)) // nil if there is none
	if recordedDigest(base.name, record) == tag.Digest {
		b.noteRecorded(base, record, tag.Digest)
		return nil
	}
	pinned := base
	pinned.name += "@" + tag.Digest
	if offer.Digest != tag.Digest {
		offer = b.askMirror(ctx, pinned)
	}
	_, _, err := b.lookUp(ctx, pinned, offer)
	if err != nil {
		return err
	}
	_, mirrored := b.mirrored.Load(pinned)
	if mirrored {
		b.mirrored.Store(base, true)
	}
	if tag.Outdated == "" {
		repository, _ := splitName(base.name)
		b.record(ctx, base, b.pinnedOnEngine(base, repository+"@"+tag.Digest))
	}
	return nil
}
