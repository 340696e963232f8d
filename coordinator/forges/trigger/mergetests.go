package trigger

import (
	"context"
	"path"
	"slices"
	"strconv"

	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// StartMergeTests starts a link's pull request workflows on p.Test.Commit, which ref
// names. The runs have the pull request's trust level and report no status. If that
// commit is the head itself, the head's runs count. Repeating the call returns the same runs.
func (s *Service) StartMergeTests(ctx context.Context, id ci.RepoID, p *policy.Pull, ref string) (runs []policy.TestRun, err error) {
	w := &worker{cfg: &s.cfg, id: id}
	r, stored := w.repo(), w.view().Head(id, ci.PullRef(p.Number))
	if !stored.Open() || stored.Commit != p.Head || stored.Pull.BaseBranch != p.Base {
		return nil, ci.Errorf(ci.Unavailable, "%s has not processed commit %s yet", r, short(p.Head))
	}
	if own := w.cancelable(p); own != nil && !p.Test.Parallel {
		return nil, ci.Errorf(ci.Unavailable, "waiting for run %s, whose concurrency group the test may share", own.ID)
	}
	if err = w.open(ctx, r); err != nil {
		return nil, err
	}
	h := *stored
	if h.Pull = new(*h.Pull); p.Test.Commit != p.Head {
		h.Ref, h.Commit, h.Before, h.Checks = ref, p.Test.Commit, p.Head, nil
		h.Pull.Actions = append(slices.Clone(h.Pull.Actions), ci.ActionSynchronize)
	}
	e := decide.Event{Head: &h}
	if h.Pull.Fork {
		if e.Base, err = w.workflows(ctx, &ci.Head{Commit: p.Test.BaseCommit}); err != nil {
			return nil, err
		}
	}
	files, err := w.workflows(ctx, &h)
	if err != nil {
		return nil, err
	}
	// Path filters and if_changed see what the merge changes in the base branch.
	changes, err := w.forge.Changes(ctx, r.Name, p.Test.BaseCommit, h.Commit)
	if err != nil {
		return nil, err
	}
	e.Changes = decide.Changes(changes)
	e.IsSource = w.files.sources.Has
	checks := decide.WithMergeGroups(decide.Checks(r, e, files), h.Pull, files)
	for _, c := range checks {
		if c.State != ci.CheckRun && c.State != ci.CheckSkipped {
			return nil, ci.Errorf(ci.Invalid, "workflow %s cannot run: %s", path.Join(r.Dir, stem(c.File)), c.Message)
		}
	}
	for _, c := range checks {
		if c.State == ci.CheckSkipped {
			continue
		}
		if c.Run == "" {
			req := request(r, &h, ci.OnPullRequest, find(files, c.File))
			req.Key = key(id, "merge", strconv.Itoa(p.Number), p.Test.Since.UTC().String(), h.Commit, c.File)
			req.Trigger.ParallelTest = p.Test.Parallel
			if !changes.Incomplete {
				err = w.addChanges(ctx, &req, changes.Paths)
				if err != nil {
					return nil, err
				}
			}
			// The test's own commit is a merge that Slipway has created, so people know the head better.
			if req.Change, err = describe(ctx, w.forge, r, stored); err != nil {
				return nil, err
			}
			if req.Trigger.Login = h.Pull.Author; req.Workflow.Actions != nil {
				// The payload's head is the merge, so that a job that checks it out tests what the queue will merge.
				facts, err := w.facts(ctx, &h, h.Pull.Author)
				if err != nil {
					return nil, err
				}
				facts.pull.BaseCommit = p.Test.BaseCommit
				req.Actions = facts.event(&h, req.Workflow)
				if decide.InMergeGroup(find(files, c.File), p.Base) {
					req.Actions = facts.source.MergeGroup(&h, p.Test.BaseCommit)
				}
			}
			res, err := s.cfg.Submitter.Submit(ctx, req)
			if err != nil {
				return nil, err
			}
			c.Run = res.Run
		}
		runs = append(runs, policy.TestRun{Tenant: r.Tenant, Workflow: path.Join(r.Dir, stem(c.File)), Run: c.Run})
	}
	return runs, nil
}

// cancelable returns an unfinished run of the head that a test could cancel, or that could get a test
// rejected, through its concurrency group. A separate group would break the group's mutual exclusion.
func (w *worker) cancelable(p *policy.Pull) *ci.Run {
	for _, r := range w.view().CommitRuns(w.id, p.Head) {
		if p.Test.Commit != p.Head && !r.State.Terminal() && r.Group != "" && r.Workflow.Concurrency.OnConflict != ci.ConflictQueue {
			return r
		}
	}
	return nil
}
