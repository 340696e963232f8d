package caches

import (
	"strconv"

	"github.com/slipway-ci/slipway/internal/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ToolKey returns the key under which a tool's cache is listed and removed.
func ToolKey(tool string) string { return "tool:" + tool }

// ToolPrefix returns how the names of a scope's objects of one kind start, below the tenant's caches.
// Retention reads the trust level from the start of the last element.
func ToolPrefix(id, kind, tool string, s ci.ToolCacheScope) string {
	return "tools/" + id + "/" + kind + "/" + s.Trust + "-" + tool + "-" + strconv.FormatInt(s.Generation, 36) + "-"
}

var toolName = lazyregexp.New(`(?:^|/)tools/([0-9a-f]+)/[a-z]+/([a-z]+)-([a-z]+)-([0-9a-z]+)-[0-9a-f]+$`)

func parseToolObject(name string) (Object, bool) {
	m := toolName.FindStringSubmatch(name)
	if m == nil {
		return Object{}, false
	}
	generation, err := strconv.ParseInt(m[4], 36, 64)
	return Object{ToolScope: m[1], Trust: m[2], Key: ToolKey(m[3]), Generation: generation}, err == nil
}
