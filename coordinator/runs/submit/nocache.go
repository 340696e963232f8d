package submit

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

const codeUnusedNoCache = "unused_no_cache"

// warnOfUnusedNoCache warns if a run without the cache has no step that this affects. It is not
// an error, because a step may still upload one.
func warnOfUnusedNoCache(req Request, run *ci.Run, link *ci.Repo) {
	// A repeated run arrives with the warnings of the earlier one.
	run.Warnings = slices.DeleteFunc(slices.Clone(run.Warnings), func(w ci.Warning) bool { return w.Code == codeUnusedNoCache })
	affected := func(s ci.Step) bool {
		cachedJob := s.Actions != nil && link != nil && len(link.ToolCache) > 0
		return cachedJob || s.Build != nil || s.Trigger != nil || s.SkipIfPassed || len(s.ToolCache) > 0 || s.Workspace == ci.WorkspaceIncremental
	}
	if !req.NoCache || slices.ContainsFunc(req.Workflow.Steps, affected) {
		return
	}
	file := cmp.Or(req.Trigger, &ci.Trigger{}).File
	run.Warnings = append(run.Warnings, ci.Warning{
		File: cmp.Or(file, req.Workflow.Name), Line: 1, Column: 1, Code: codeUnusedNoCache,
		Message: "--no-cache applies only to build steps and to steps with skip_if_passed, tool_cache or workspace: incremental, and this file has none; a script must pass --no-cache to its own `docker build`",
	})
}
