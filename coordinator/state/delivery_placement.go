package state

import (
	"math"
	"slices"
	"strconv"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// reportPlacement marks the statuses and comments that may change if a release replaces the one that serves at a key.
func (x *tx) reportPlacement(k service.Key, release string) {
	v := x.view()
	r := v.Release(release)
	if r == nil || k.Resource() != "" {
		return
	}
	serving := 0
	if d := v.notifyingDeployment(k); d != nil && d.Number == v.Service(k).Current {
		serving = v.Release(d.Release).Number
	}
	x.reportReleases(k, min(serving+1, r.Number), max(serving, r.Number))
}

// reportRemoval marks the statuses and comments of a service that has left an environment.
func (x *tx) reportRemoval(k service.Key) { x.reportReleases(k, 0, math.MaxInt) }

// reportReleases marks what the promotions of a range of release numbers have brought to a key:
// the commit of each release, and those of its added or removed commits that are a merge or were released.
func (x *tx) reportReleases(k service.Key, first, last int) {
	if x.t.level.Level < serviceEventLevel || k.Sandbox != "" {
		return
	}
	v := x.view()
	promotions := v.Promotions(k)
	for _, p := range promotions {
		r := v.Release(p.Release)
		if r == nil || r.Number < first || r.Number > last || p.Commit == "" {
			continue
		}
		link := v.Repo(r.Repo)
		if link == nil || link.Forge == "" {
			continue
		}
		x.reportCommit(link, k, p.Commit)
		for _, c := range slices.Concat(p.Decision.Changes.Commits, p.Decision.Changes.Removed) {
			released := slices.ContainsFunc(promotions, func(o *promotion.Promotion) bool { return o.Commit == c.SHA })
			if released || len(mergedAs(v, link, c.SHA)) > 0 {
				x.reportCommit(link, k, c.SHA)
			}
		}
	}
}

func (x *tx) reportCommit(link *ci.Repo, k service.Key, commit string) {
	name := link.DeploymentStatus(k.Service, k.Environment)
	x.putReport(Report{Repo: link.ID, Commit: commit, Check: ci.Check{Name: name}, Placement: k})
	for _, number := range mergedAs(x.view(), link, commit) {
		x.putReport(Report{Repo: link.ID, PullRequest: number})
	}
}

// reportMerge marks what a pull request's merge commit has reached, in case it was promoted before the merge was recorded.
func (x *tx) reportMerge(link *ci.Repo, old, h *ci.Head) {
	known := old != nil && old.Pull != nil && old.Pull.MergeCommit != ""
	if x.t.level.Level < serviceEventLevel || h.Pull.MergeCommit == "" || known {
		return
	}
	v := x.view()
	for _, name := range ServicesFrom(v, link) {
		for _, p := range v.ServicePromotions(name) {
			if p.Key.Sandbox == "" && p.Ships(h.Pull.MergeCommit) {
				x.reportCommit(link, p.Key, h.Pull.MergeCommit)
			}
		}
	}
}

// ServicesFrom returns the names of the services that belong to a link.
func ServicesFrom(v *View, link *ci.Repo) (names []string) {
	for _, name := range v.ServiceNames(link.Tenant) {
		if source := v.SourceOf(name); source != nil && source.Matches(link) {
			names = append(names, name)
		}
	}
	return names
}

// mergedAs returns the numbers of the pull requests whose merge has produced a commit.
func mergedAs(v *View, link *ci.Repo, commit string) (numbers []int) {
	for _, s := range keysUnder(v.t.contributions.indexes[contributionsByCommit], join(contributionLink(link), commit)+sep) {
		number, err := strconv.Atoi(ci.PullNumber(split(s)[2]))
		if err == nil && MergeCommit(v, link, number) == commit {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

// MergeCommit returns the commit that the merge of a pull request has produced, or "". It outlives the pull request's head.
func MergeCommit(v *View, link *ci.Repo, number int) string {
	c, ok := v.t.contributions.get(join(contributionLink(link), ci.PullRef(number)))
	if !ok || len(c.Commits) == 0 {
		return ""
	}
	return c.Commits[len(c.Commits)-1]
}
