package builder

import (
	"context"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/internal/builds/mirrorref"
)

// fetchMirrored pulls a base through the cluster's mirror. It returns the digest, or "" if the origin must be asked.
func (b *builder) fetchMirrored(ctx context.Context, base base) string {
	if base.foreign {
		return "" // BuildKit pulls it, and could not fall back to the origin
	}
	repository, version := splitName(base.name)
	image, ok := mirrorref.Resolve(ctx, b.registry.client, b.registry.login, repository, version)
	if !ok {
		return ""
	}
	mirrored := mirrorref.Name(b.job.Registry, repository)
	pulled := mirrored + "@" + image.Digest
	_, err := b.engine.inspect(ctx, pulled)
	if err != nil {
		_, err = b.engine.pull(ctx, mirrored, image.Digest, b.auth(mirrored), func() { b.say("pulling %s", base.name) })
	}
	if err != nil {
		b.say("cannot pull %s from the cluster's mirror; trying its registry: %s", base.name, strings.ReplaceAll(err.Error(), mirrored, repository))
		return ""
	}
	if image.Warning != "" {
		b.say("warning: image %s may be out of date: %s", base.name, image.Warning)
	}
	b.record(ctx, base, pulled)
	b.mirrored.Store(base, true)
	return image.Digest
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
