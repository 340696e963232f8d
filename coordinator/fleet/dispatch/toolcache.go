package dispatch

import (
	"github.com/slipway-ci/slipway/coordinator/runs/reuse"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// toolCaches returns an attempt's access to tool caches. A GitHub Actions job has the tools of its link,
// as far as its cache-mode allows.
func toolCaches(v *state.View, r *ci.Run, step *ci.Step, at *ci.Attempt) (grants []ci.ToolCacheGrant) {
	tools := step.ToolCache
	access := actions.CacheAccess{Restore: true, Save: true}
	if step.Actions != nil && state.LinkOf(v, r) != nil {
		tools = state.LinkOf(v, r).ToolCache
		access = actions.CacheAccessOf(step.Actions.CacheMode)
	}
	if !access.Restore && !access.Save {
		return nil
	}
	for _, tool := range tools {
		grant := reuse.ToolCacheGrant(v, r, step, at, tool)
		if !access.Restore {
			grant.Read = nil
		}
		if !access.Save || r.Debug != nil {
			grant.Seed = nil
		}
		grants = append(grants, grant)
	}
	return grants
}
