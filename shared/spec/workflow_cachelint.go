package spec

import (
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	codeCacheKey    = "shared_cache_key"
	codeSystemCache = "system_cache"
)

// systemDirs hold the programs and settings of common images.
var systemDirs = words(`/bin /etc /lib /lib64 /sbin /usr /usr/bin /usr/lib /usr/sbin /usr/share /var /var/lib
	/usr/local /usr/local/bin /usr/local/lib /usr/local/cargo /usr/local/rustup /usr/local/go`)

// checkCaches checks the caches of all steps, and settles their keys.
func checkCaches(p *parser) {
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		for _, c := range s.Caches {
			checkCachePath(p, i, c)
			for _, a := range s.Artifacts {
				checkArtifactOfCache(p, i, a, c)
			}
		}
	}
	p.separateCaches()
	mixedDirectories(p)
}

// checkCachePath refuses variables and wildcards, which would stay as written, and warns of a cache that hides an image's programs.
func checkCachePath(p *parser, step int, c ci.CacheSpec) {
	s, at := &p.w.Steps[step], firstKey(p.steps[step].m, "cache")
	inContainer := s.Executor != ci.ExecutorProcess
	name := c.Path
	rest, inHome := ci.HomePath(name)
	if inHome && inContainer {
		name = rest
	}
	switch {
	case strings.ContainsAny(name, "$*?") || strings.HasPrefix(name, "!"):
		p.errorf(at, codeValue, "name one directory; only a container step expands a leading ~/ or $HOME/",
			"the cache path %s of step %s cannot have variables or wildcards", short(c.Path), s.ID)
	case inContainer && slices.Contains(systemDirs, path.Clean(c.Path)):
		p.warnf(at, codeSystemCache, "cache a directory that is empty in the image",
			"the cache %s of step %s hides the image's files there", short(c.Path), s.ID)
	}
}

// checkArtifactOfCache refuses an artifact that would lack files of a cache, or get those of a concurrent step.
func checkArtifactOfCache(p *parser, step int, a ci.ArtifactSpec, c ci.CacheSpec) {
	if path.IsAbs(c.Path) || c.InHome() {
		return
	}
	const copyOut = "copy it out of the cache at the end of the step"
	id, dir := p.w.Steps[step].ID, path.Clean(c.Path)
	at := firstKey(p.steps[step].m, "artifacts", "tests", "annotations")
	for _, file := range a.Paths {
		switch {
		case !strings.HasPrefix(path.Clean(file)+"/", dir+"/"):
		case a.Report() != "":
			p.errorf(at, codeValue, copyOut, "the report %s of step %s is inside the cache %s, from which no reports are collected", file, id, c.Path)
		case !c.OwnCopy():
			p.errorf(at, codeValue, "remove mode: shared, or write it elsewhere",
				"the artifact %s of step %s is inside the shared cache %s, where other runs can replace it", file, id, c.Path)
		default:
			p.warnf(at, codeCached, copyOut,
				"the artifact %s of step %s is inside the cache %s, so it can include the files of earlier runs", file, id, c.Path)
		}
	}
	pattern := patternAround(a.Paths, dir)
	if pattern != "" && a.Report() == "" {
		p.errorf(at, codeValue, "if its files are needed, also name "+dir+"; otherwise add '!"+dir+"'",
			"the artifact %s of step %s would omit the cache %s, because no pattern names it", pattern, id, c.Path)
	}
}

// patternAround returns a pattern that selects all of dir, or "" if there is none, or another names or excludes dir.
func patternAround(patterns []string, dir string) (around string) {
	for _, pattern := range patterns {
		text, excludes := strings.CutPrefix(pattern, "!")
		text = path.Clean(text)
		covers := text == "." || glob.Compile(strings.TrimSuffix(text, "/**/*")).MatchTree(dir)
		names := !excludes && strings.HasPrefix(text+"/", dir+"/")
		if names || (covers && excludes) {
			return ""
		}
		if covers {
			around = pattern
		}
	}
	return around
}

// mixedDirectories warns of steps that keep different directories under one key. Download stores may do that.
func mixedDirectories(p *parser) {
	previous := map[cacheName]string{}
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		for _, c := range s.Caches {
			if !c.OwnCopy() {
				continue
			}
			name := cacheNameOf(s, c, c.Key)
			other := previous[name]
			previous[name] = c.Path
			if other != "" && path.Clean(other) != path.Clean(c.Path) {
				p.warnf(p.steps[i].m.keys["cache"], codeCacheKey, "give them different keys",
					"the cache %s of step %s has the same key as %s, so each can start with the other's files", short(c.Path), s.ID, short(other))
			}
		}
	}
}
