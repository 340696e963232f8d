package builder

import (
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/builds/dockerfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The only cache that every engine can export is the inline cache, which describes the layers of the image
// itself. The image is therefore its own cache, and an earlier stage is cached as an image of its own.

// maxStageCaches limits the registry requests of each build.
const maxStageCaches = 4

var taggableStage = lazyregexp.New(`^[a-z][a-z0-9_.-]{0,63}$`)

// stageCache is the part of an earlier stage that another commit can reuse. It is built as an image that ends
// there, because newer engines export only the last of a series of cached layers.
type stageCache struct {
	name string      // of the stage, or its index
	last instruction // a RUN
}

// file returns the name under which the engine finds the Dockerfile up to the cache's last instruction.
func (c stageCache) file() string { return c.name + "." + definitionName }

// stageCaches returns the caches of the stages before the target. It stops at the first instruction
// that mounts a secret: authors rely on the files of an earlier stage staying out of the registry.
func (d *outline) stageCaches(target string, isDir func(string) bool) (caches []stageCache) {
	for i, s := range d.Stages {
		if i == len(d.Stages)-1 || target != "" && strings.EqualFold(s.Name, target) || len(caches) == maxStageCaches {
			break
		}
		stable := s.Instructions[:sourceIndex(s, isDir)]
		secret := slices.IndexFunc(s.Instructions, func(in instruction) bool { return mountsASecret.MatchString(flagsOf(in.Text)) })
		if secret >= 0 {
			stable = stable[:min(secret, len(stable))]
		}
		c := stageCache{name: s.Name}
		if !taggableStage.MatchString(c.name) {
			c.name = strconv.Itoa(i)
		}
		for _, in := range stable {
			if in.Keyword == "RUN" {
				c.last = in
			}
		}
		if c.last.Keyword != "" {
			caches = append(caches, c)
		}
		if secret >= 0 {
			break
		}
	}
	return caches
}

// sourceIndex returns the index of the instruction that copies the source code, after which layers change with
// every commit. That is the first to copy the whole context, or else the last to copy one of its directories.
func sourceIndex(s dockerfile.Stage, isDir func(string) bool) int {
	index := len(s.Instructions)
	for i, in := range s.Instructions {
		flags := flagsOf(in.Text)
		paths := strings.FieldsFunc(strings.TrimPrefix(in.Text, flags), func(r rune) bool { return strings.ContainsRune(` [],"`, r) })
		if in.Keyword != "COPY" && in.Keyword != "ADD" || strings.Contains(flags, "--from=") || len(paths) < 2 {
			continue
		}
		paths = paths[:len(paths)-1]
		if slices.Contains(paths, ".") || slices.Contains(paths, "./") {
			return i
		}
		if slices.ContainsFunc(paths, isDir) {
			index = i
		}
	}
	return index
}

// vertexOf returns the finished vertex of an instruction, or nil if the build did not need it.
func (p *progress) vertexOf(d *outline, want instruction) *vertex {
	for _, v := range p.vertices {
		s, ok := v.step()
		if !ok || !v.finished {
			continue
		}
		in := d.locate(s)
		if in != nil && *in == want {
			return v
		}
	}
	return nil
}

// needsExport reports whether a stage has new layers, or its stored cache is obsolete.
func (b *builder) needsExport(built *progress, c stageCache) bool {
	v := built.vertexOf(b.source.dockerfile, c.last)
	if v == nil {
		return false
	}
	tag := buildjob.CacheTag(b.job.Trust, b.arch(), c.name)
	return !v.cached || slices.ContainsFunc(b.caches, func(stored storedCache) bool { return stored.tag == tag && stored.obsolete })
}

// exportStages pushes the stage caches that the registry lacks. A failure costs only time on another host.
func (b *builder) exportStages(ctx context.Context, built *progress) {
	for _, c := range b.source.caches {
		if b.job.Trust == ci.TrustUntrusted || !b.needsExport(built, c) {
			continue
		}
		began, name := time.Now(), b.uniqueName(buildjob.CacheTag(b.job.Trust, b.arch(), c.name))
		b.say("saving stage %s up to line %d for other hosts", c.name, c.last.Last)
		_, err := b.solve(ctx, c.file(), "", io.Discard, name)
		if err == nil {
			_, err = b.pushOnce(ctx, name)
			b.engine.untag(ctx, name)
		}
		if err != nil {
			b.say("warning: cannot save stage %s: %s", c.name, b.canonical(err.Error()))
			continue
		}
		b.say("saved in %.1fs", time.Since(began).Seconds())
	}
}
