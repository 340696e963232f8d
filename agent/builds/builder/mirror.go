package builder

import (
	"context"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
)

// askMirror returns what the cluster's mirror offers for a base, which is empty if it offers nothing.
func (b *builder) askMirror(ctx context.Context, base base) mirrorref.Image {
	if base.foreign || isClusterImage(base.name) {
		return mirrorref.Image{} // BuildKit pulls it, and could not fall back to the origin
	}
	repository, version := splitName(base.name)
	offer, offered := mirrorref.Resolve(ctx, b.registry.client, b.registry.login, repository, version)
	if !offered {
		return mirrorref.Image{}
	}
	return offer
}

func isConfirmed(offer mirrorref.Image) bool { return offer.Digest != "" && offer.Warning == "" }

// fetchMirrored pulls a base through the cluster's mirror, and reports whether the build can use it.
func (b *builder) fetchMirrored(ctx context.Context, base base, offer mirrorref.Image) bool {
	repository, _ := splitName(base.name)
	mirrored := mirrorref.Name(b.job.Registry, repository)
	pulled := mirrored + "@" + offer.Digest
	_, err := b.engine.inspect(ctx, pulled)
	if err != nil {
		_, err = b.engine.pull(ctx, mirrored, offer.Digest, b.auth(mirrored), func() { b.say("pulling %s", base.name) })
	}
	if err != nil {
		b.say("cannot pull %s from the cluster's mirror: %s", base.name, strings.ReplaceAll(err.Error(), mirrored, repository))
		return false
	}
	if offer.Warning == "" { // the record of an unconfirmed image would hide a newer one that a step pulls later
		b.record(ctx, base, pulled)
	}
	b.mirrored.Store(base, true)
	return true
}

// fetchUnconfirmed is fetchMirrored for an outage of the origin. It reports false if own, which the
// build would use without the mirror, may be newer. own is nil if there is no such image.
func (b *builder) fetchUnconfirmed(ctx context.Context, base base, offer mirrorref.Image, own *image) bool {
	if own != nil && !offer.MayReplace(own.RepoDigests) {
		return false
	}
	fetched := b.fetchMirrored(ctx, base, offer)
	if fetched {
		b.say("%s", mirrorref.Outdated(base.name, offer.Warning))
	}
	return fetched
}

// noteRecorded makes the build use the mirror's name for a recorded digest, if the engine has the image under that.
func (b *builder) noteRecorded(base base, record *image, digest string) {
	repository, _ := splitName(base.name)
	if slices.Contains(record.RepoDigests, mirrorref.Name(b.job.Registry, repository)+"@"+digest) {
		b.mirrored.Store(base, true)
	}
}

// pinnedOnEngine returns the name under which the engine has a resolved base.
func (b *builder) pinnedOnEngine(base base, pinned string) string {
	_, mirrored := b.mirrored.Load(base)
	if mirrored {
		return mirrorref.Name(b.job.Registry, pinned)
	}
	return b.onEngine(pinned)
}

// withOrigins replaces the mirror's names in a text of the engine.
func (b *builder) withOrigins(text string) string {
	for name := range b.pinned {
		repository, _ := splitName(name)
		text = strings.ReplaceAll(text, mirrorref.Name(b.job.Registry, repository), repository)
	}
	return text
}
