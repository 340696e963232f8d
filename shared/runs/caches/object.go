package caches

import (
	"encoding/hex"
	"path"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// These limit how much of the escaped key an object's name contains. Some stores keep objects as
// files, whose names have at most 255 bytes.
const (
	MaxKeyInName        = 160
	MaxActionsKeyInName = 128
)

// The names that agent/runs/cache and coordinator/actions/jobstorage give their objects.
var (
	nativeName  = lazyregexp.New(`^([a-z]+)-([0-9a-f]+)-(.*)__[0-9a-f]+(?:-([0-9a-z]+))?\.tar\.zst$`)
	actionsName = lazyregexp.New(`^([a-z]+)-actions\.([0-9a-f]+)-[0-9a-f]+-(.*)__[0-9a-f]+$`)
)

// GenerationSuffix is what a generation adds to an object's name, before the extension.
func GenerationSuffix(generation int64) string {
	if generation == 0 {
		return ""
	}
	return "-" + strconv.FormatInt(generation, 36)
}

// Object is what the name of a cache in the bucket says about it.
type Object struct {
	Key        string
	Trust      string
	Generation int64
	// Truncated means that Key may be only the start of the key.
	Truncated bool
	// Actions marks the cache of a GitHub Actions job. Its key is in lower case, and it has no generation.
	Actions bool
	// ToolScope is set for the many objects that make up one scope of a tool cache.
	ToolScope string
}

// ParseObject reads the name of an object. It returns false for one that is not a cache.
func ParseObject(name string) (Object, bool) {
	tool, ok := parseToolObject(name)
	if ok {
		return tool, true
	}
	name = path.Base(name)
	m := actionsName.FindStringSubmatch(name)
	if m != nil {
		return Object{Trust: m[1], Key: unescape(m[3]), Truncated: len(m[3]) >= MaxActionsKeyInName, Actions: true}, true
	}
	m = nativeName.FindStringSubmatch(name)
	if m == nil {
		return Object{}, false
	}
	generation, _ := strconv.ParseInt(m[4], 36, 64) // 0 without a suffix
	return Object{Trust: m[1], Key: unescape(m[3]), Truncated: len(m[3]) >= MaxKeyInName, Generation: generation}, true
}

// LabelOf returns the LabelName of an object that ParseObject accepts.
func LabelOf(name string) string {
	tool, ok := parseToolObject(name)
	if ok {
		return LabelName(tool.Trust, tool.ToolScope)
	}
	m := actionsName.FindStringSubmatch(path.Base(name))
	if m == nil {
		m = nativeName.FindStringSubmatch(path.Base(name))
	}
	if m == nil {
		return ""
	}
	return LabelName(m[1], m[2])
}

// unescape decodes each _XX, and drops one that is cut off at the end.
func unescape(escaped string) string {
	parts := strings.Split(escaped, "_")
	key := []byte(parts[0])
	for _, part := range parts[1:] {
		if len(part) < 2 {
			break
		}
		decoded, _ := hex.DecodeString(part[:2]) // empty only in a name that Slipway did not write
		key = append(key, decoded...)
		key = append(key, part[2:]...)
	}
	return string(key)
}

// CoveredBy reports whether a removal may apply to the object. Long keys with the same start cannot be
// told apart, so it covers all of them.
func (o Object) CoveredBy(r ci.CacheRemoval) bool {
	if o.Actions {
		r.Key = strings.ToLower(r.Key)
	}
	if o.Truncated && strings.HasPrefix(r.Key, o.Key) {
		r.Key = o.Key
	}
	if o.Truncated && strings.HasPrefix(r.Key, bareKey(o.Key)) {
		r.Key = bareKey(o.Key)
	}
	return Covers(r, o.Key, o.Trust)
}

// Outdated reports whether the object was written by a step that started before one of the removals.
func (o Object) Outdated(removals []ci.CacheRemoval) bool {
	if o.Actions {
		return false
	}
	for _, r := range removals {
		if r.Generation > o.Generation && o.CoveredBy(r) {
			return true
		}
	}
	return false
}
