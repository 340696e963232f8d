package builder

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/filters"
	imagetypes "github.com/docker/docker/api/types/image"

	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// storedCache is a cache tag in the cluster's registry.
type storedCache struct {
	tag        string
	stage      string   // empty for the image itself
	manifest   document // empty if the tag does not exist
	image      imageConfig
	generation generation
	// obsolete marks a layer cache that an earlier version of Slipway wrote.
	obsolete bool
}

// readCache reads a tag. One that is missing or holds no readable image has the generation unlabeled.
func (b *builder) readCache(ctx context.Context, tag string) (storedCache, error) {
	c := storedCache{tag: tag, generation: unlabeled}
	err := b.retry(ctx, func() (err error) {
		c.manifest, err = b.registry.manifest(ctx, b.path, tag)
		if err != nil {
			return err
		}
		c.image, err = b.registry.config(ctx, b.path, c.manifest)
		if err != nil {
			return err
		}
		c.generation = parseGeneration(c.image.Config.Labels[generationLabel], b.path)
		c.obsolete = c.generation == unlabeled && c.image.InlineCache != nil
		return nil
	}, unavailable)
	if unavailable(err) {
		return c, fmt.Errorf("cannot read the layer cache: %w; check `slipway status`, and retry the step", err)
	}
	return c, nil
}

// readableTags returns the caches that a run may import, with only their names set. The run's own image is first.
func readableTags(trust ci.Trust, arch string, stages []stageCache) (caches []storedCache) {
	for _, level := range buildjob.ReadableCaches(trust) {
		caches = append(caches, storedCache{tag: buildjob.CacheTag(level, arch, "")})
		for _, c := range stages {
			caches = append(caches, storedCache{tag: buildjob.CacheTag(level, arch, c.name), stage: c.name})
		}
	}
	return caches
}

// findCaches sets the builder's caches, generation, reset and earlier.
func (b *builder) findCaches(ctx context.Context) error {
	b.caches = readableTags(b.job.Trust, b.arch(), b.source.caches)
	errs := make([]error, len(b.caches))
	var reads sync.WaitGroup
	for i, c := range b.caches {
		reads.Go(func() {
			b.caches[i], errs[i] = b.readCache(ctx, c.tag)
			b.caches[i].stage = c.stage
		})
	}
	b.earlier.local, _ = b.engine.inspect(ctx, b.latestName()) // absent before the first build
	reads.Wait()

	var found []generation
	for i, c := range b.caches {
		if errs[i] != nil {
			return errs[i]
		}
		found = append(found, c.generation)
	}
	b.reset = b.job.NoCache
	if b.earlier.local != nil {
		local := parseGeneration(b.earlier.local.label(generationLabel), b.path)
		found = append(found, local)
		if local == unlabeled {
			// Even the host's engine can have wrong layers, imported from the registry.
			b.say("an earlier version of Slipway wrote the layer cache on this host, so it may hold wrong files")
			b.reset = true
		}
	}
	if b.reset {
		b.say("building without the layer cache")
	}
	b.generation = chooseGeneration(found, b.reset, time.Now())
	if len(b.caches) > 0 && b.caches[0].generation == b.generation {
		b.earlier.digest = b.caches[0].manifest.digest
	}
	return nil
}

// cacheSources returns the caches to import, merged if there are several. It names them by digest, because a tag can move.
func (b *builder) cacheSources(ctx context.Context) []string {
	var usable []storedCache
	sources := []string{}
	for _, c := range b.caches {
		onEngine := c.stage == "" && b.earlier.builtHere()
		if c.generation == b.generation && !onEngine {
			usable = append(usable, c)
			sources = append(sources, b.repository+"@"+c.manifest.digest)
		}
	}
	if len(usable) < 2 {
		return sources
	}
	merged, err := b.pushMerged(ctx, usable)
	if err != nil {
		b.say("warning: cannot merge the layer caches, so the build may repeat cached instructions: %s", err)
		return sources
	}
	return []string{b.repository + "@" + merged}
}

// dropFetchedCaches removes the names of the caches that the agent has pulled for an engine's first build. They would keep
// their layers permanently, whereas BuildKit keeps those that builds use.
func (b *builder) dropFetchedCaches(ctx context.Context) {
	if !b.job.PrivateEngine || b.earlier.local != nil {
		return
	}
	prefix := b.repository + ":" + buildjob.CachePrefix
	// Disk clean-up takes care of what a failure leaves.
	fetched, _ := b.engine.api.ImageList(ctx, imagetypes.ListOptions{Filters: filters.NewArgs(filters.Arg("reference", prefix+"*"))})
	for _, image := range fetched {
		for _, name := range image.RepoTags {
			if strings.HasPrefix(name, prefix) {
				b.engine.untag(ctx, name)
			}
		}
	}
}

// dropStaleStages deletes the stage caches of the run's trust level that no build will import again, so that they
// stop counting against the quota. The image's own tag needs no deletion, because the push moves it.
func (b *builder) dropStaleStages(ctx context.Context) {
	if len(b.caches) == 0 || b.caches[0].generation == b.generation {
		return
	}
	own := b.caches[0].tag
	tags, err := b.registry.tagsAfter(ctx, b.path, own)
	for _, tag := range tags {
		if strings.HasPrefix(tag, own+"-") {
			err = errors.Join(err, b.dropIfStale(ctx, tag))
		}
	}
	if err != nil && !errors.Is(err, errNotFound) {
		b.say("warning: cannot delete the outdated tags %s-*: %s; delete them with `slipway image rm`", own, err)
	}
}

func (b *builder) dropIfStale(ctx context.Context, tag string) error {
	c, err := b.readCache(ctx, tag)
	if err != nil {
		return err
	}
	replaced := c.generation != unlabeled && c.generation < b.generation
	if c.obsolete || replaced {
		return b.registry.untag(ctx, b.path, tag)
	}
	return nil
}

// pushImage pushes the image that has name on the engine, and makes it the cache of the run's trust level.
// If a build without a cache has finished since this one began, that cache stays and current is false.
func (b *builder) pushImage(ctx context.Context, name string) (digest string, current bool, err error) {
	stored, err := b.readCache(ctx, buildjob.CacheTag(b.job.Trust, b.arch(), ""))
	if err != nil {
		return "", false, err
	}
	current = stored.generation <= b.generation
	if current {
		// This fails at worst against a concurrent build, whose image is as good to keep.
		_ = b.engine.tag(ctx, name, b.latestName())
	}
	digest, err = b.push(ctx, ci.RegistryHost+"/"+b.path, func() (string, error) {
		digest, err := b.pushOnce(ctx, name)
		if err != nil || current {
			return digest, err
		}
		// An engine can push only by tag.
		return digest, b.registry.tag(ctx, b.path, stored.tag, stored.manifest)
	})
	return digest, current, err
}
