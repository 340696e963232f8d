package decide

import (
	"path"
	"regexp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/forges/triggerfilter"
)

var skipActions = regexp.MustCompile(`(?i)\[(?:skip actions|actions skip)\]`)

// SkipsActions reports whether a commit message has the marker that asks only GitHub Actions for no runs.
func SkipsActions(message string) bool { return skipActions.MatchString(message) }

// Label returns the shortest name of a workflow file that tells the directories of one link apart: ci.yaml or .github/ci.yml.
func Label(file string) string {
	if p := ci.ActionsPath(file); p != "" {
		return path.Dir(path.Dir(p)) + "/" + path.Base(p)
	}
	return path.Base(file)
}

// PullAction returns the action that starts a workflow for a pull request: the latest that the workflow lists.
func PullAction(w *ci.Workflow, p *ci.PullHead) string {
	for _, action := range slices.Backward(p.Actions) {
		if w.On != nil && w.On.PullRequest != nil && slices.Contains(w.On.PullRequest.Actions, action) {
			return action
		}
	}
	return ci.ActionSynchronize
}

// ignoresOnly reports whether a filter is the compiled form of paths-ignore, which starts from everything.
func ignoresOnly(w *ci.Workflow, f ci.Filter) bool {
	return w.Actions != nil && len(f) > 1 && f[0] == "**" && !triggerfilter.Includes(f[1:])
}
