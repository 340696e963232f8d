package actions

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/forges/triggerfilter"
)

// RunsForChange reports whether a new pull request from a branch to a base, or the push that creates the branch, starts
// a job that can run here. That excludes the jobs that need GitHub, another system or an environment. It ignores path filters.
func (f *Forecast) RunsForChange(branch, base string) bool {
	if f.compiled == nil {
		return false
	}
	w := f.compiled.w
	pull := triggerfilter.MatchesRef(w, ci.OnPullRequest, base) && triggerfilter.ListsAction(w, ci.ActionOpened)
	if pull && f.startsJob(eventPullRequest, object{"head_ref": branch, "base_ref": base, "ref": "refs/pull/1/merge", "ref_type": "branch"}) {
		return true
	}
	push := triggerfilter.MatchesRef(w, ci.OnPush, branch)
	return push && f.startsJob(eventPush, object{"ref": "refs/heads/" + branch, "ref_name": branch, "ref_type": "branch"})
}

// startsJob predicts the jobs again, for one event with these members of the github context.
func (f *Forecast) startsJob(event string, github object) bool {
	known := linuxFacts()
	known.events = []string{event}
	known.github = github
	p := &forecaster{compiled: f.compiled, Forecast: &Forecast{}, anyImage: true, undeployed: true}
	p.file(&f.compiled.w.Actions.Files[0], "", known)
	return slices.ContainsFunc(p.Jobs, func(job JobForecast) bool {
		return job.Verdict != Unsupported && job.Verdict != Skipped && job.LeaveOut == ""
	})
}
