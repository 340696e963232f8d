package links

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// toolCacheOf returns the ci.Repo.ToolCache of the link r, which replaces old unless that is nil.
func toolCacheOf(req LinkRequest, r, old *ci.Repo) ([]string, error) {
	if req.ToolCache == nil {
		if old != nil && r.Actions {
			return old.ToolCache, nil
		}
		return nil, nil
	}
	tools := slices.Compact(slices.Sorted(slices.Values(*req.ToolCache)))
	for _, tool := range tools {
		if !slices.Contains(ci.CacheTools(), tool) {
			return nil, ci.FieldErrorf(ci.Invalid, "tool_cache", "there is no tool cache for %q; there are %s", ci.Cut(tool, 40), strings.Join(ci.CacheTools(), ", "))
		}
	}
	if len(tools) > 0 && !r.Actions {
		return nil, ci.FieldErrorf(ci.Invalid, "tool_cache", "a link's tool caches are for GitHub Actions jobs; add --actions, or write tool_cache in the workflow file")
	}
	return tools, nil
}
