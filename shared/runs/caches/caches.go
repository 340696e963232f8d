// Package caches decides which caches a ci.CacheRemoval covers, for agents and coordinators alike.
//
// Each key has a generation: that of the latest removal that covers it, or 0. The generation is part of
// the name of the key's directories and objects. A copy of an earlier generation is never used again.
package caches

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// pathPrefix matches what the parser puts before the key of a cache with several paths.
var pathPrefix = lazyregexp.New(`^@[^/]*-[0-9a-f]{8}/`)

// bareKey returns a key as the workflow file has it.
func bareKey(key string) string { return pathPrefix.ReplaceAllString(key, "") }

// Covers reports whether a removal applies to a key at a trust level, which is a result of ci.Trust.String.
func Covers(r ci.CacheRemoval, key, trust string) bool {
	if r.Trust != "" && r.Trust != trust {
		return false
	}
	if r.Prefix {
		return strings.HasPrefix(key, r.Key) || strings.HasPrefix(bareKey(key), r.Key)
	}
	return key == r.Key || bareKey(key) == r.Key
}

// Reaches reports whether a removal applies to the caches of a Repo.ID.
func Reaches(r ci.CacheRemoval, repo string) bool {
	return r.RepoIDs == "" || slices.Contains(strings.Fields(r.RepoIDs), repo)
}

// Reaching returns the removals that apply to the caches of a Repo.ID.
func Reaching(removals []ci.CacheRemoval, repo string) []ci.CacheRemoval {
	return slices.DeleteFunc(slices.Clone(removals), func(r ci.CacheRemoval) bool { return !Reaches(r, repo) })
}

// Generation returns the current generation of a key at a trust level, given a result of Reaching.
func Generation(removals []ci.CacheRemoval, key, trust string) int64 {
	var generation int64
	for _, r := range removals {
		if Covers(r, key, trust) {
			generation = max(generation, r.Generation)
		}
	}
	return generation
}
