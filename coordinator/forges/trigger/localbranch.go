package trigger

import (
	"context"
	"errors"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/dependabot"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxAskedCommits is how many commits of a local branch are looked up on a forge. A branch with more foreign commits is untrusted.
const maxAskedCommits = 50

// DistrustsBranch reports whether any commit of a user's local branch is a fork's or Dependabot's. A commit that a
// trusted branch of the repository contains is not. In commits, each comes before its parents.
func (s *Service) DistrustsBranch(ctx context.Context, tenant ci.TenantID, origin string, commits []ci.BranchCommit) (bool, error) {
	v := s.cfg.Store.View()
	if len(commits) == 0 {
		return false, nil
	}
	repos := v.ReposOf(tenant)
	commits = withoutTrusted(v, repos, commits)
	for _, link := range repos {
		if knowsUntrusted(v, link, commits) {
			return true, nil
		}
	}
	// The state has no record of a fork's earlier commits that never ran.
	hasFork := func(h *ci.Head) bool { return h.Pull != nil && h.Pull.Fork }
	for _, link := range repos {
		if len(commits) > 0 && links.Matches(v, link, origin) && slices.ContainsFunc(v.Heads(link.ID), hasFork) {
			found, err := s.onlyInFork(ctx, link, commits)
			return found, links.Explain("repo", err)
		}
	}
	return false, nil
}

func isUntrustedHead(link *ci.Repo, h *ci.Head) bool {
	ofFork := h.Pull != nil && h.Pull.Fork && h.Pull.MergeCommit == ""
	return ofFork || dependabot.Starts(h) && h.Ref != forge.BranchPrefix+link.DefaultBranch
}

// withoutTrusted removes the commits of trusted heads and their ancestors. Dependabot's branch stays untrusted
// whatever its pull request's head says, and the reverse.
func withoutTrusted(v *state.View, repos []*ci.Repo, commits []ci.BranchCommit) []ci.BranchCommit {
	trusted, ofDependabot := map[string]bool{}, map[string]bool{}
	for _, link := range repos {
		for _, h := range v.Heads(link.ID) {
			untrusted := isUntrustedHead(link, h)
			trusted[h.Commit] = trusted[h.Commit] || !untrusted
			ofDependabot[h.Commit] = ofDependabot[h.Commit] || untrusted && h.Open() && dependabot.Starts(h)
		}
	}
	contained := map[string]bool{}
	var rest []ci.BranchCommit
	for _, c := range commits {
		if !contained[c.SHA] && (!trusted[c.SHA] || ofDependabot[c.SHA]) {
			rest = append(rest, c)
			continue
		}
		for _, parent := range c.Parents {
			contained[parent] = true
		}
	}
	return rest
}

// knowsUntrusted reports whether one of some commits is an untrusted head of a link, or was one in its last run.
func knowsUntrusted(v *state.View, link *ci.Repo, commits []ci.BranchCommit) bool {
	untrusted := map[string]bool{}
	for _, h := range v.Heads(link.ID) {
		untrusted[h.Commit] = untrusted[h.Commit] || isUntrustedHead(link, h)
	}
	return slices.ContainsFunc(commits, func(c ci.BranchCommit) bool {
		runs := v.CommitRuns(link.ID, c.SHA)
		return untrusted[c.SHA] || len(runs) > 0 && runs[len(runs)-1].Trust == ci.TrustUntrusted
	})
}

// onlyInFork reports whether the forge has one of some commits although no ref of the repository holds it.
func (s *Service) onlyInFork(ctx context.Context, link *ci.Repo, commits []ci.BranchCommit) (bool, error) {
	client, err := s.cfg.Links.Client(ctx, link)
	if err != nil {
		return false, err
	}
	// A commit is local if a parent is. The others are tips unless the forge has a child of theirs.
	local := map[string]bool{}
	var tips []string
	asked := 0
	for _, c := range slices.Backward(commits) {
		local[c.SHA] = slices.ContainsFunc(c.Parents, func(parent string) bool { return local[parent] })
		if local[c.SHA] {
			continue
		}
		asked++
		if asked > maxAskedCommits {
			return true, nil
		}
		_, err = client.Commit(ctx, link.Name, c.SHA)
		local[c.SHA] = errors.Is(err, forge.ErrNotFound)
		if err != nil && !local[c.SHA] {
			return false, err
		}
		if !local[c.SHA] {
			tips = append(slices.DeleteFunc(tips, func(tip string) bool { return slices.Contains(c.Parents, tip) }), c.SHA)
		}
	}
	for _, tip := range tips {
		ref, err := s.refHolding(ctx, client, link, tip)
		if err != nil || ref == "" {
			return err == nil, err
		}
	}
	return false, nil
}
