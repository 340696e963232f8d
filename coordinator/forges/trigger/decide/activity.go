package decide

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/forges/triggerfilter"
)

// Activity is a change of a pull request that only GitHub Actions workflows can list.
type Activity struct{ Type, Label string }

// announced lists the types that leave no trace in the recorded state, so that only a webhook can report them.
var announced = strings.Fields(`assigned unassigned review_requested review_request_removed milestoned demilestoned locked unlocked
	auto_merge_enabled auto_merge_disabled`)

// Activities compares a pull request with what was recorded of it. delivered is the action of a webhook, or empty.
func Activities(old, now ci.PullDetails, delivered string) (list []Activity) {
	if slices.Contains(announced, delivered) {
		list = append(list, Activity{Type: delivered})
	}
	if old.Text == "" { // nothing was recorded
		return list
	}
	if old.Text != now.Text {
		list = append(list, Activity{Type: "edited"})
	}
	if now.Draft && !old.Draft {
		list = append(list, Activity{Type: "converted_to_draft"})
	}
	addMissing := func(kind, labels, others string) {
		for label := range strings.SplitSeq(labels, "\n") {
			if label != "" && !slices.Contains(strings.Split(others, "\n"), label) {
				list = append(list, Activity{kind, label})
			}
		}
	}
	addMissing("unlabeled", old.Labels, now.Labels)
	addMissing("labeled", now.Labels, old.Labels)
	return list
}

// Lists reports whether a file is a GitHub Actions workflow with a type of pull_request.
func Lists(f File, kind string) bool {
	w := f.Workflow
	return w != nil && w.Actions != nil && w.On != nil && w.On.PullRequest != nil && slices.Contains(w.On.PullRequest.Actions, kind)
}

// InMergeGroup reports whether the merge queue of a branch runs a file with the event merge_group.
func InMergeGroup(f File, base string) bool {
	w := f.Workflow
	return w != nil && w.Actions != nil && w.Actions.MergeGroup != nil && triggerfilter.Matcher(w, glob.Refs, w.Actions.MergeGroup.Names, 1)(base)
}

// WithMergeGroups adds a run to create for each such file. It replaces the file's run for pull_request, unless that exists.
func WithMergeGroups(checks []ci.Check, p *ci.PullHead, files []File) []ci.Check {
	for _, f := range files {
		if !InMergeGroup(f, p.BaseBranch) {
			continue
		}
		checks = slices.DeleteFunc(checks, func(c ci.Check) bool { return c.File == f.Path && c.Run == "" })
		c := ci.Check{File: f.Path, State: ci.CheckRun}
		if p.Fork && p.ApprovedBy == "" {
			c.State = ci.CheckApproval
			c.Message = "waiting for a maintainer to comment /ok-to-test"
		}
		checks = append(checks, c)
	}
	return checks
}
