package merge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/branchpolicy"
	"github.com/slipway-ci/slipway/coordinator/delivery/merge/sequence"
	evaluate "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// policies returns the review policies of all tenants for a base branch.
func (r *repository) policies(v *state.View, branch string) (applicable []*policy.Policy) {
	for _, link := range v.Links(r.link) {
		applicable = append(applicable, branchpolicy.Select(v.Policies(link.Tenant), link, branch)...)
	}
	return applicable
}

// Observe implements sequence.World. Everything that it reads after the pull request
// names a commit, so a push in between cannot lend one commit the approval of another.
func (w *pull) Observe(ctx context.Context, p policy.Pull) (sequence.Facts, error) {
	pr, err := w.forge.PullRequest(ctx, w.link.Name, p.Number)
	if errors.Is(err, forge.ErrNotFound) { // deleted, unless Slipway has lost access to the repository
		_, err = w.forge.Repository(ctx, w.link.Name)
	}
	f := sequence.Facts{
		Now: now(), Title: ci.Cut(pr.Title, 300), Author: pr.Author.Login, URL: ci.Cut(pr.WebURL, 1000), Head: pr.HeadCommit, Base: pr.BaseBranch,
		Open: pr.Open, Merged: pr.Merged, MergeCommit: pr.MergeCommit, Fork: w.untrusted(pr), Settle: mergeTimeout + sequence.Settle/2,
		Clock: w.view().Clock(),
	}
	w.updated = pr.Updated
	if err == nil && pr.Merged && p.State == policy.PullMerging {
		f.Mismatch, err = w.mismatch(ctx, &p, pr.MergeCommit)
	}
	if err != nil || !pr.Open {
		return f, err
	}
	// The queue is read before the base, so that the base contains every pull request that has left it by a merge.
	v := w.view()
	applicable := w.policies(v, pr.BaseBranch)
	if len(applicable) == 0 {
		return f, nil
	}
	base, err := w.forge.Commit(ctx, w.link.Name, forge.BranchPrefix+pr.BaseBranch)
	if err != nil {
		return f, err
	}
	if p.State == policy.PullMerging && p.Head == pr.HeadCommit && p.Test.Target() != base.SHA {
		f.Landed, err = w.sameTree(ctx, base.SHA, p.Test.Commit)
		if err != nil {
			return f, err
		}
	}
	f.BaseCommit, f.Turn = base.SHA, p.Position(v.Pulls(w.link)) == 1
	f.Ahead, f.Paused = p.Ahead(v.Pulls(w.link)), state.MergePause(v, w.link, pr.BaseBranch) != nil
	if p.Base != pr.BaseBranch {
		f.Ahead = policy.Queue(v.Pulls(w.link), pr.BaseBranch)
	}
	f.Parallel, f.Rebase = evaluate.QueueSettings(applicable)
	if f.Turn && p.State.Active() && p.Test.Started && len(p.Test.Ahead) > 0 && p.Test.Target() != base.SHA {
		if f.Reproduced, err = w.reproduces(ctx, &p, base.SHA); err != nil {
			return f, err
		}
	}
	if f.Verdict, err = w.verdict(ctx, pr, base.SHA, p, applicable); err != nil {
		return f, err
	}
	f.AutoMerge, w.squash = evaluate.MergeSettings(applicable)
	if f.Verdict.Open() && (f.AutoMerge || p.RequestedBy != ci.Actor{}) {
		// If the rule cannot be read, the forge's refusal of the merge names it.
		if f.Outdated, err = w.forge.Outdated(ctx, w.link.Name, pr); reconcile.Temporary(err) {
			return f, err
		}
		f.Obstacle, err = w.obstacle(ctx, pr, f.Rebase)
		if reconcile.Temporary(err) {
			return f, err
		}
	}
	if check, ok := w.forge.(forge.ConflictCheck); ok && sequence.Refused(p) {
		mergeable, err := check.Mergeable(ctx, w.link.Name, p.Number)
		if err != nil {
			return f, err
		}
		f.Unmergeable = !mergeable
	}
	f.Passed = p.Test.Started
	for _, t := range p.Test.Runs {
		run, err := w.run(ctx, t.Tenant, t.Run)
		if err != nil {
			return f, err
		}
		// A workflow whose jobs all need another system can never pass here. If it is required, the verdict says so.
		if run != nil && run.State == ci.RunCanceled && run.Reason == ci.ReasonUnsupported {
			continue
		}
		result := runResult(run, w.isRequired(v, run, pr.BaseBranch))
		if f.Passed = f.Passed && result.Passed; result.Failed {
			f.Failure = cmp.Or(f.Failure, fmt.Sprintf("workflow %s %s", t.Workflow, result.Detail))
		}
	}
	f.Now = now()
	return f, nil
}

// obstacle says which of the forge's rulesets would refuse the merge, or returns "".
func (w *pull) obstacle(ctx context.Context, pr forge.PullRequest, rebase bool) (string, error) {
	rulesets, ok := w.forge.(forge.Rulesets)
	if !ok {
		return "", nil
	}
	method := "merge"
	switch {
	case rebase:
		method = "rebase"
	case w.squash:
		method = "squash"
	}
	return rulesets.MergeObstacle(ctx, w.link.Name, pr, method)
}

// verdict combines the verdicts of all tenants that have linked the repository.
func (w *pull) verdict(ctx context.Context, pr forge.PullRequest, base string, p policy.Pull, applicable []*policy.Policy) (all policy.Verdict, _ error) {
	in := evaluate.PullRequest{Head: pr.HeadCommit, Author: pr.Author.Login, Draft: pr.Draft, Unknown: map[policy.Gate]string{}}
	retargets, err := w.forge.Retargets(ctx, w.link.Name, pr.Number)
	if err := unknown(&in, err, policy.GateReviews); err != nil {
		return all, err
	}
	if err := w.announceRetarget(ctx, pr, len(retargets)+1); err != nil {
		return all, err
	}
	if err := w.readReviews(ctx, &in, pr, retargets, applicable); err != nil {
		return all, err
	}
	if slices.ContainsFunc(applicable, func(p *policy.Policy) bool { return p.Review.CodeOwners }) {
		if err := w.readOwners(ctx, &in, pr, base, p, applicable); reconcile.Temporary(err) {
			return all, err
		} else if err != nil {
			in.Unknown[policy.GateCodeOwners] = ci.Cut(err.Error(), 300)
		}
	}
	v := w.view()
	repoLinks := v.Links(w.link)
	for _, link := range repoLinks {
		h := v.Head(link.ID, pr.Ref())
		in.Untrusted = in.Untrusted || pr.Fork && (!h.Open() || h.Commit != pr.HeadCommit || h.Pull.ApprovedBy == "")
	}
	for _, link := range repoLinks {
		policies := branchpolicy.Select(v.Policies(link.Tenant), link, pr.BaseBranch)
		in.Checks = map[string]evaluate.Check{}
		for _, p := range policies {
			for _, name := range p.Review.Checks {
				result, err := w.check(ctx, pr, len(retargets)+1, requirement{link.Tenant, name, p, policies})
				if err != nil {
					return all, err
				}
				in.Checks[name] = result
			}
		}
		one := evaluate.EvaluateReview(policies, in)
		all.Conditions, all.Policies = union(all.Conditions, one.Conditions), union(all.Policies, one.Policies)
	}
	dependencies, err := w.dependencies(ctx, pr)
	all.Conditions = append(all.Conditions, dependencies...)
	return all, err
}

func union[T comparable](list, more []T) []T {
	for _, item := range more {
		if !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	return list
}

// codeOwnersPaths are the places of a CODEOWNERS file. The first that exists counts.
var codeOwnersPaths = []string{".slipway/CODEOWNERS", ".github/CODEOWNERS", "CODEOWNERS", "docs/CODEOWNERS", ".gitea/CODEOWNERS"}

func (w *pull) readOwners(ctx context.Context, in *evaluate.PullRequest, pr forge.PullRequest, base string, p policy.Pull, applicable []*policy.Policy) error {
	for i, file := range codeOwnersPaths {
		text, err := w.forge.ReadFile(ctx, w.link.Name, base, file, forge.MaxFileSize)
		if errors.Is(err, forge.ErrNotFound) {
			continue
		} else if err != nil {
			return err
		}
		paths, err := w.changedPaths(ctx, pr, p)
		if err != nil {
			return err
		}
		f := w.view().Forge(w.link.Forge)
		giteaSyntax := i >= 2 && f != nil && forge.Kind(f.Kind) == forge.Gitea
		if in.Ownership, in.SkippedOwners, err = evaluate.CodeOwners(string(text), paths, giteaSyntax); err != nil {
			return fmt.Errorf("%s in %s: %w", file, pr.BaseBranch, err)
		}
		return w.readTeams(ctx, in)
	}
	in.AutoMergeWithoutOwners, _ = evaluate.MergeSettings(applicable)
	return nil
}

// changedPaths lists what a pull request changes. The forge's list is for whichever commit is
// the head at that moment, so the exact difference of the tested commit is added before a merge.
func (w *pull) changedPaths(ctx context.Context, pr forge.PullRequest, p policy.Pull) ([]string, error) {
	changes, err := w.forge.PullRequestChanges(ctx, w.link.Name, pr.Number)
	if err != nil {
		return nil, err
	}
	if changes.Incomplete {
		return nil, errors.New("the forge does not list all changed files; split the pull request")
	}
	if !p.Test.Started || p.Head != pr.HeadCommit {
		return changes.Paths, nil
	}
	tested, err := w.forge.Changes(ctx, w.link.Name, p.Test.BaseCommit, p.Test.Commit)
	if err == nil && tested.Incomplete {
		return nil, errors.New("the forge does not list all files that the tested merge changes; the author can push again, or split the pull request")
	}
	paths := slices.Concat(changes.Paths, tested.Paths)
	slices.Sort(paths)
	return slices.Compact(paths), err
}

func (w *pull) readTeams(ctx context.Context, in *evaluate.PullRequest) error {
	var teams []string
	for _, o := range in.Ownership {
		teams = union(teams, slices.DeleteFunc(slices.Clone(o.Owners), func(owner string) bool { return !strings.Contains(owner, "/") }))
	}
	for i := range in.Reviews {
		r := &in.Reviews[i]
		superseded := slices.ContainsFunc(in.Reviews[i+1:], func(later evaluate.Review) bool { return later.Login == r.Login })
		if !r.Approved || r.Dismissed || !r.Writer || superseded {
			continue
		}
		for _, team := range teams {
			switch member, err := w.forge.TeamMember(ctx, w.link.Name, team[1:], r.Login); {
			case reconcile.Temporary(err):
				return err
			case err != nil:
				in.TeamProblem = ci.Cut(fmt.Sprintf("cannot read team %s: %v", team, err), 300)
			case member:
				r.Teams = append(r.Teams, team)
			}
		}
	}
	return nil
}

// untrusted reports whether a pull request's code may run without secrets only. No trusted test may contain it.
func (w *pull) untrusted(pr forge.PullRequest) bool {
	return pr.Fork || slices.ContainsFunc(w.view().Links(w.link), func(link *ci.Repo) bool {
		h := w.view().Head(link.ID, pr.Ref())
		return h != nil && decide.Trust(link, h) == ci.TrustUntrusted
	})
}
