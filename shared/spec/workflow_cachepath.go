package spec

import (
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// pathPrefix begins the key of a directory that shares its key with others. As a prefix, it also
// keeps restore from matching the other directories. Changing it loses existing caches.
func pathPrefix(dir string) string {
	dir = path.Clean(dir)
	sum := sha256.Sum256([]byte(dir))
	return fmt.Sprintf("@%.24s-%x/", slug(path.Base(dir)), sum[:4])
}

// keyedByPath returns a cache whose key and restore prefixes match only its own path.
func keyedByPath(c ci.CacheSpec) ci.CacheSpec {
	prefix := pathPrefix(c.Path)
	c.Key, c.Restore = prefix+c.Key, slices.Clone(c.Restore)
	for i := range c.Restore {
		c.Restore[i] = prefix + c.Restore[i]
	}
	return c
}

// cacheName is a key or a path, together with who shares the cache.
type cacheName struct{ scope, step, name string }

func cacheNameOf(s *ci.Step, c ci.CacheSpec, name string) cacheName {
	if c.Scope == "step" {
		return cacheName{c.Scope, s.ID, name}
	}
	return cacheName{c.Scope, "", name}
}

// separateCaches gives distinct keys to the paths that a step caches under one key, because
// agents keep one directory for each key. All steps use the same keys for those paths.
func (p *parser) separateCaches() {
	shared := p.sharedCacheKeys()
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		for j, c := range s.Caches {
			keys, prefix := shared[cacheNameOf(s, c, path.Clean(c.Path))], pathPrefix(c.Path)
			if len(keys) == 0 || strings.HasPrefix(c.Key, prefix) {
				continue
			}
			if keys[c.Key] {
				s.Caches[j] = keyedByPath(c)
				continue
			}
			// Under a key of its own, the path still starts from its own directory.
			s.Caches[j].Restore = append(keyedByPath(c).Restore, c.Restore...)
		}
	}
}

// sharedCacheKeys returns the keys that need a prefix, for each path. Of separate entries with
// one key, the first in the file needs none, so that it finds the cache that it has.
func (p *parser) sharedCacheKeys() map[cacheName]map[string]bool {
	shared, owners := map[cacheName]map[string]bool{}, map[cacheName]string{}
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		users := map[cacheName]int{}
		for _, c := range s.Caches {
			users[cacheNameOf(s, c, c.Key)]++
		}
		for _, c := range s.Caches {
			name, dir := cacheNameOf(s, c, c.Key), path.Clean(c.Path)
			key, listed := strings.CutPrefix(c.Key, pathPrefix(dir))
			if users[name] > 1 && owners[name] == "" {
				owners[name] = dir
			}
			if at := cacheNameOf(s, c, dir); listed || users[name] > 1 && owners[name] != dir {
				if shared[at] == nil {
					shared[at] = map[string]bool{}
				}
				shared[at][key] = true
			}
		}
	}
	return shared
}

// prefixLines splits a block of restore prefixes, as GitHub Actions writes them, unless an
// expression spans its lines.
func prefixLines(text string) (prefixes []string) {
	if !strings.Contains(text, "\n") {
		return []string{text}
	}
	for line := range strings.Lines(text) {
		if strings.Count(line, "${{") != strings.Count(line, "}}") {
			return []string{strings.TrimSpace(text)}
		}
		if line = strings.TrimSpace(line); line != "" {
			prefixes = append(prefixes, line)
		}
	}
	return prefixes
}
