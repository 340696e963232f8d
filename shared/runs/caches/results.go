package caches

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// These limits keep an attempt's results within a Raft entry, beside its outputs.
const (
	// MaxResults is the number of caches that a step can pass on.
	MaxResults = 128
	// maxDescribed is the number of those whose origin and warning are stored.
	maxDescribed = 24
	maxText      = 400
	maxShortText = 100
	maxDigest    = 32
)

// WithinLimits returns results as the state may store them.
func WithinLimits(results []ci.CacheResult) []ci.CacheResult {
	results = slices.Clone(results[:min(len(results), MaxResults)])
	for i := range results {
		c := &results[i]
		c.Path = ci.Cut(c.Path, maxShortText)
		c.Key = ci.Cut(c.Key, MaxKeyInName+8) // a transfer's name has the start of the key
		c.Lost = ci.Cut(c.Lost, maxShortText)
		c.Missing = ci.Cut(c.Missing, maxText)
		c.Scope = ci.Cut(c.Scope, maxDigest)
		c.Name = ci.Cut(c.Name, maxDigest)
		c.Version = ci.Cut(c.Version, maxDigest)
		c.Origin = ci.Cut(c.Origin, maxText)
		c.Warning = ci.Cut(c.Warning, maxText)
		if i >= maxDescribed {
			c.Origin = "see the log"
			c.Warning = ""
		}
	}
	return results
}

// Ending is how an attempt has ended, as far as that matters for the files in its caches.
type Ending int

// The endings.
const (
	NotStarted Ending = iota // nothing has written to them
	Passed                   // or it has failed as soft_fail allows
	Failed                   // its processes have ended by themselves
	Killed                   // they may have been writing
)

// Starts returns the versions that a run's parallel steps start from.
func Starts(r *ci.Run) (starts []ci.InheritedCache) {
	for _, s := range r.Steps {
		starts = append(starts, s.CacheStarts...)
	}
	return starts
}

// StartOf returns the one of Starts for a cache, or nil. A removal of the cache makes the run choose again.
func StartOf(r *ci.Run, cache ci.CacheResult) *ci.InheritedCache {
	for _, start := range Starts(r) {
		if start.Result.Name == cache.Name && start.Result.Generation == cache.Generation {
			return &start
		}
	}
	return nil
}
