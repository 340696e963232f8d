package spec

import (
	"maps"
	"path"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	codeMatrixCache = "matrix_cache"
	codeCacheKey    = "shared_cache_key"
	codeSystemCache = "system_cache"
)

// systemDirs hold the programs and settings of common images.
var systemDirs = words(`/bin /etc /lib /lib64 /sbin /usr /usr/bin /usr/lib /usr/sbin /usr/share /var /var/lib
	/usr/local /usr/local/bin /usr/local/lib /usr/local/cargo /usr/local/rustup /usr/local/go`)

// stepCache identifies a cache by the index of its step and its path.
type stepCache struct {
	step int
	path string
}

// matrixCaches warns of combinations that run with each other's packages or build results. Separate keys cannot
// be the default, because the combinations may rely on what an earlier step has installed.
func matrixCaches(p *parser) {
	type groupCache struct {
		group string
		name  cacheName
	}
	previous := map[groupCache]*ci.Step{}
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		for _, c := range s.Caches {
			if s.Variant == nil || c.Mode != "exclusive" || !p.defaultModes[stepCache{i, c.Path}] {
				continue
			}
			at := groupCache{s.Group(), cacheNameOf(s, c, c.Key)}
			other := previous[at]
			previous[at] = s
			if other != nil && !maps.Equal(other.Variant.Matrix, s.Variant.Matrix) {
				p.warnf(p.steps[i].node, codeMatrixCache,
					"set scope: step and fill the cache in this step; if the combinations only read it, set mode: exclusive",
					"the combinations of step %s share the cache %s, so one can pass with the files of another", s.Group(), short(c.Path))
			}
		}
	}
}

// mixedTrees warns of steps that keep different installed trees or build directories under one key.
func mixedTrees(p *parser) {
	previous := map[cacheName]string{}
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		for _, c := range s.Caches {
			if defaultCacheMode(c.Path) != "exclusive" {
				continue
			}
			name := cacheNameOf(s, c, c.Key)
			other := previous[name]
			previous[name] = c.Path
			if other != "" && path.Clean(other) != path.Clean(c.Path) {
				p.warnf(p.steps[i].m.keys["cache"], codeCacheKey, "give them different keys",
					"the cache %s of step %s has the same key as %s, so they are one directory", short(c.Path), s.ID, short(other))
			}
		}
	}
}

// systemCaches warns of caches that hide an image's programs.
func systemCaches(p *parser) {
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		for _, c := range s.Caches {
			if s.Executor != ci.ExecutorProcess && slices.Contains(systemDirs, path.Clean(c.Path)) {
				p.warnf(p.steps[i].m.keys["cache"], codeSystemCache, "cache a directory that is empty in the image",
					"the cache %s of step %s hides the image's files there", short(c.Path), s.ID)
			}
		}
	}
}
