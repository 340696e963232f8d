package triggerfilter

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// ExcludesRef reports whether a workflow has triggers for branches or tags, and none of them is for a source's ref.
// Any branch can be the head of a pull request, and a commit without a ref counts as a new branch.
func ExcludesRef(w *ci.Workflow, src ci.Source) bool {
	event, name := ci.OnPush, ci.TryBranch
	branch, isBranch := strings.CutPrefix(src.Ref, "refs/heads/")
	tag, isTag := strings.CutPrefix(src.Ref, "refs/tags/")
	switch {
	case isBranch:
		name = branch
	case isTag:
		event, name = ci.OnTag, tag
	case src.Ref == "" && src.Tag != "":
		event, name = ci.OnTag, src.Tag
	}
	if MatchesRef(w, event, name) {
		return false
	}
	forReleases := w.Actions != nil && len(w.Actions.ReleaseTypes) > 0
	if event == ci.OnTag && forReleases {
		return false
	}
	if w.On == nil {
		return forReleases
	}
	pulls := w.On.PullRequest
	whileOpen := func(action string) bool { return action != "closed" }
	if event == ci.OnPush && pulls != nil && slices.ContainsFunc(pulls.Actions, whileOpen) {
		return false
	}
	return forReleases || w.On.Push != nil || w.On.Tag != nil || pulls != nil
}
