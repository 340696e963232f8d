package cache

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// The functions in this file decide which version a step starts from. They have no side effects.

// source is where a version can come from. Exactly one of its first four fields is set.
type source struct {
	ancestors []ci.InheritedCache // to be merged
	stored    string              // a version of the step's volume
	volume    *found              // the newest version of another key
	archive   objectstore.Object
	restored  bool // it belongs to another key
}

// situation is what a host knows about a cache that no ancestor has left.
type situation struct {
	spec      ci.CacheSpec
	scopeID   string
	inherited []ci.InheritedCache
	record    record
	others    []found // the usable volumes of the scope, least recently used first
	archive   match
}

// ancestorsOf returns the inherited versions with a name, the one that wins a tie last.
func ancestorsOf(inherited []ci.InheritedCache, name string) []ci.InheritedCache {
	own := slices.DeleteFunc(slices.Clone(inherited), func(c ci.InheritedCache) bool { return c.Result.Name != name })
	weight := func(c ci.InheritedCache) int {
		switch {
		case c.Result.Changed || c.Result.Lost != "":
			return 3
		case c.Result.Version == versionstore.Empty:
			return 0
		case c.Result.Restored:
			return 1
		default:
			return 2
		}
	}
	slices.SortStableFunc(own, func(a, b ci.InheritedCache) int { return cmp.Compare(weight(a), weight(b)) })
	// What a step has only restored, or found empty, adds nothing to the files of the key itself.
	for len(own) > 1 && weight(own[0]) < 2 {
		own = own[1:]
	}
	return own
}

// wantsArchive reports whether a newer archive should replace the host's version. A shared copy that its last
// run has changed stays, or hosts that take turns would download it for every run.
func wantsArchive(spec ci.CacheSpec, rec record) bool {
	return spec.OwnCopy() || rec.Shared.Writer == "" || rec.Unrestored
}

// choose returns the sources to try, best first. If none works, the step starts empty.
func choose(s situation) (sources []source) {
	inBucket := s.archive.Key != ""
	isNewer := s.archive.ETag != s.record.ETag || s.record.Newest == ""
	if inBucket && s.archive.prefix == ownKey && isNewer {
		sources = append(sources, source{archive: s.archive.Object})
	}
	if s.record.Newest != "" {
		return append(sources, source{stored: s.record.Newest})
	}
	for i, prefix := range s.spec.Restore {
		left := s.ancestorsWith(prefix)
		if len(left) > 0 && (s.spec.OwnCopy() || s.spec.Remote) {
			return append(sources, source{ancestors: left, restored: true})
		}
		local := s.newestWith(prefix)
		localIsNewer := local != nil && (local.ETag == s.archive.ETag || local.Used.After(s.archive.ModTime))
		if inBucket && s.archive.prefix == i && !localIsNewer {
			sources = append(sources, source{archive: s.archive.Object, restored: true})
		}
		if local != nil {
			sources = append(sources, source{volume: local, restored: true})
		}
	}
	return sources
}

// ancestorsWith returns the versions of the last key with a prefix in which ancestors have left files.
func (s situation) ancestorsWith(prefix string) []ci.InheritedCache {
	for _, c := range slices.Backward(s.inherited) {
		left := c.Result
		if left.Scope == s.scopeID && left.Key != s.spec.Key && strings.HasPrefix(left.Key, prefix) && left.Version != versionstore.Empty {
			return ancestorsOf(s.inherited, left.Name)
		}
	}
	return nil
}

func (s situation) newestWith(prefix string) *found {
	for i, v := range slices.Backward(s.others) {
		if strings.HasPrefix(v.Key, prefix) {
			return &s.others[i]
		}
	}
	return nil
}
