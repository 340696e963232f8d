package pipeline

import (
	"context"
	"slices"
	"strconv"

	"github.com/slipway-ci/slipway/coordinator/delivery/contributors"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// authors returns the users who have contributed to what a release ships.
func authors(v *state.View, r *service.Release, shipped changes) []string {
	users := contributors.Of(v, changeOf(v, r, shipped)).Users
	for _, c := range shipped.inherited {
		users = append(users, contributors.Of(v, c).Users...)
	}
	slices.Sort(users)
	return slices.Compact(users)
}

// changeOf describes a release. A commit's author is free text, so the users who pushed the commits count too.
func changeOf(v *state.View, r *service.Release, shipped changes) contributors.Change {
	c := contributors.Change{
		Repo: releaseLink(v, r), Head: r.Source.SHA,
		Commits: slices.Concat(shipped.commits, shipped.head), Inputs: v.ReleaseInputs(r),
	}
	c.PullRequest, _ = strconv.Atoi(ci.PullNumber(r.Source.Ref)) // 0 for another ref
	find := func(sha string) int {
		return slices.IndexFunc(c.Commits, func(commit forge.LogCommit) bool { return commit.SHA == sha })
	}
	if r.Trust != ci.TrustProtected {
		c.Branch = r.Source.Branch
	}
	if r.Trust != ci.TrustProtected || find(r.Source.SHA) < 0 {
		c.Actors = append(c.Actors, r.CreatedBy)
	}
	for _, other := range v.Releases(r.Service) {
		if i := find(other.Source.SHA); other.Trust == ci.TrustProtected && i >= 0 && len(c.Commits[i].Parents) <= 1 {
			c.Actors = append(c.Actors, other.CreatedBy)
		}
	}
	return c
}

// RunContributors returns the users who have contributed to a run, for the decision of one of its block steps.
// The values that an earlier approver gave to that step do not count. It fails if some contributors may be unknown.
func (s *Service) RunContributors(ctx context.Context, r *ci.Run, step string) ([]string, error) {
	v := s.cfg.Store.View()
	c := contributors.OfRun(v, r).Without(step)
	if ref := r.Promotion(); ref != nil {
		if p := v.Promotion(ref.ID); p != nil && v.Release(p.Release) != nil {
			release := v.Release(p.Release)
			c.Actors, c.Inputs = append(c.Actors, p.By), slices.Concat(c.Inputs, v.ReleaseInputs(release))
			if release.Trust != ci.TrustProtected {
				c.Actors = append(c.Actors, release.CreatedBy)
			}
		}
	}
	const unknown = "cannot determine the authors of the commits of run %s: "
	if c.Repo == nil && r.Trigger != nil && r.Trigger.Repo != "" {
		return nil, ci.Errorf(ci.Conflict, unknown+"its repository was unlinked; a tenant admin can link it again, and a member can then start a new run", r.ID)
	}
	if c.Repo != nil && s.cfg.Client != nil {
		sp := span{repo: c.Repo.ID, head: r.Source.SHA}
		if base := v.Head(c.Repo.ID, forge.BranchPrefix+r.Trigger.BaseBranch); base.Open() {
			sp.base = base.Commit
		}
		read := s.changes(ctx, sp)
		switch {
		case read.temporary:
			return nil, ci.Errorf(ci.Unavailable, unknown+"%s", r.ID, read.problem)
		case read.unread != "":
			return nil, ci.Errorf(ci.Conflict, unknown+"%s; a tenant admin can restore Slipway's access, or a member can start a new run if the commit is gone",
				r.ID, read.unread)
		case read.truncated:
			return nil, ci.Errorf(ci.Conflict, unknown+"the forge lists at most %d; the author can squash or split the pull request", r.ID, forge.MaxLog)
		}
		c.Commits = slices.Concat(read.commits, read.head)
	}
	return contributors.Of(v, c).Users, nil
}

// usersOf returns the users who may be behind an actor: a user, FORGE/LOGIN, or a token's label.
func usersOf(v *state.View, a ci.Actor) []string {
	return contributors.Of(v, contributors.Change{Actors: []ci.Actor{a}}).Users
}
