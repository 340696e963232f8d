package builder

import (
	"context"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Every engine can export only an inline cache, which describes the layers of the image itself. The
// image is therefore its own cache, and an earlier stage is cached as an image of its own.

// maxCachedStages limits the registry requests of each build.
const maxCachedStages = 4

var (
	taggableStage = regexp.MustCompile(`^[a-z][a-z0-9_.-]{0,63}$`)
	wholeContext  = regexp.MustCompile(`^(--\S+ +)*\./? `)
)

// cacheTag returns the tag that a run writes for a stage, or for the image if stage is empty.
func cacheTag(trust ci.Trust, stage string) string {
	switch {
	case trust == ci.TrustUntrusted:
		return "build"
	case stage == "":
		return "cache-" + trust.String()
	default:
		return "cache-" + trust.String() + "-" + stage
	}
}

// readableCaches returns the trust levels whose caches a run may import.
func readableCaches(trust ci.Trust) []ci.Trust {
	switch trust {
	case ci.TrustProtected:
		return []ci.Trust{ci.TrustProtected}
	case ci.TrustMember:
		return []ci.Trust{ci.TrustMember, ci.TrustProtected}
	default:
		return nil
	}
}

func (b *builder) cacheSources() []string {
	sources := []string{}
	for _, trust := range readableCaches(b.job.Trust) {
		for _, stage := range append([]string{""}, b.source.dockerfile.cacheableStages(b.job.Build.Target)...) {
			sources = append(sources, b.repository+":"+cacheTag(trust, stage))
		}
	}
	return sources
}

// cacheableStages returns the named stages before the target that run commands. It stops at the first
// stage that mounts a secret: authors rely on such a stage's files staying out of the registry.
func (d *dockerfile) cacheableStages(target string) (names []string) {
	for i, s := range d.stages {
		secret := slices.ContainsFunc(s.instructions, func(in instruction) bool { return mountsASecret.MatchString(in.text) })
		if secret || i == len(d.stages)-1 || target != "" && strings.EqualFold(s.name, target) || len(names) == maxCachedStages {
			break
		}
		runs := slices.ContainsFunc(s.instructions, func(in instruction) bool { return in.keyword == "RUN" })
		if runs && taggableStage.MatchString(s.name) {
			names = append(names, s.name)
		}
	}
	return names
}

// hasNewLayers reports whether a stage ran a command whose layer another commit can reuse. A layer after
// `COPY .` changes with every commit, so pushing it would only slow each build down.
func (p *progress) hasNewLayers(stage string) bool {
	var ran, copiedAll []int
	for _, v := range p.vertices {
		switch s, ok := v.step(); {
		case !ok || s.stage != stage:
		case s.keyword == "RUN" && v.finished && !v.cached:
			ran = append(ran, s.index)
		case (s.keyword == "COPY" || s.keyword == "ADD") && wholeContext.MatchString(s.text):
			copiedAll = append(copiedAll, s.index)
		}
	}
	return len(ran) > 0 && (len(copiedAll) == 0 || slices.Min(ran) < slices.Min(copiedAll))
}

// exportStages pushes the stages that have new layers. A failure costs only time on another host.
func (b *builder) exportStages(ctx context.Context, built *progress) {
	if b.job.Trust == ci.TrustUntrusted {
		return
	}
	for _, stage := range b.source.dockerfile.cacheableStages(b.job.Build.Target) {
		if !built.hasNewLayers(stage) {
			continue
		}
		began, name := time.Now(), b.uniqueName(cacheTag(b.job.Trust, stage))
		b.say("saving stage %s for other hosts", stage)
		_, err := b.solve(ctx, stage, io.Discard, name)
		if err == nil {
			_, err = b.pushOnce(ctx, name)
			b.engine.untag(ctx, name)
		}
		if err != nil {
			b.say("warning: cannot save stage %s: %s", stage, b.canonical(err.Error()))
			continue
		}
		b.say("saved stage %s in %.1fs", stage, time.Since(began).Seconds())
	}
}
