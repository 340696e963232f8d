package api

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// pullPage returns the address of a pull request on its forge, or "".
func pullPage(v *state.View, repo *ci.Repo, number int) string {
	f := v.Forge(repo.Forge)
	switch {
	case f == nil || repo.WebURL == "":
		return ""
	case forge.Kind(f.Kind) == forge.Gitea:
		return valid(fmt.Sprint(repo.WebURL, "/pulls/", number))
	}
	return valid(fmt.Sprint(repo.WebURL, "/pull/", number))
}

// mergedPull returns the pull request that brought a commit into the repository of a release, or nil. It reads only the state.
// r may be nil.
func mergedPull(v *state.View, r *service.Release, commit string) *pb.PullSummary {
	if r == nil || v.Repo(r.Repo) == nil {
		return nil
	}
	repo := v.Repo(r.Repo)
	numbers := v.MergedPulls(repo, []string{commit})
	if len(numbers) == 0 {
		return nil
	}
	// A later one has only passed the commit on to another branch.
	number := slices.Min(numbers)
	title, author := v.PullTitle(repo, number)
	return &pb.PullSummary{Number: int32(number), Title: valid(title), Author: valid(author), Url: pullPage(v, repo, number)}
}

// releaseChange describes the commit of a release.
func releaseChange(v *state.View, r *service.Release) *pb.ChangeSummary {
	change := wire.Change(r.Source, r.Change)
	if change != nil && !change.GetUnverified() {
		change.PullRequest = mergedPull(v, r, r.Source.SHA)
	}
	return change
}

// withPulls adds the pull requests to the commits that a release adds and removes. r may be nil.
func withPulls(v *state.View, r *service.Release, changes *pb.ShippedChanges) *pb.ShippedChanges {
	for _, commit := range slices.Concat(changes.GetCommits(), changes.GetRemoved()) {
		commit.PullRequest = mergedPull(v, r, commit.GetSha())
	}
	return changes
}

func addPromotion(v *state.View, d *service.Deployment, out *pb.Deployment) {
	out.ApprovedBy = v.Approvers(d)
	if v.Promotion(d.ID) != nil {
		out.Promotion = d.ID
	}
}

// shippedBy returns Deployment.shipped.
func shippedBy(v *state.View, d *service.Deployment) (list []*pb.ChangeSummary) {
	p := v.Promotion(d.ID)
	if p == nil {
		return nil
	}
	listed := map[int32]bool{}
	for _, commit := range p.Decision.Changes.Commits {
		pull := mergedPull(v, v.Release(d.Release), commit.SHA)
		if pull == nil || !listed[pull.GetNumber()] {
			list = append(list, &pb.ChangeSummary{Subject: commit.Subject, Author: commit.Author, PullRequest: pull})
		}
		listed[pull.GetNumber()] = true
	}
	return list
}
