package merge

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/merge/sequence"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

const (
	// queueRefPrefix and a base branch name the commit that is tested against that branch.
	queueRefPrefix = ci.MergeTestRefPrefix + "queue/"
	// speculativeRefPrefix and a pull request's number modulo speculativeRefs name its commit when it is tested behind others.
	// Reusing the names bounds them without a cleanup that a new leader could miss. Two tests that share
	// a name do not disturb each other, because runs fetch their commit by its hash.
	speculativeRefPrefix = ci.MergeTestRefPrefix + "speculative/"
	speculativeRefs      = 256
	// mergeTimeout is long, because Gitea aborts a merge halfway if its request is canceled.
	mergeTimeout = 2 * time.Minute
)

// repository is a repository on a forge, reached through one of its links.
type repository struct {
	cfg   *Config
	link  *ci.Repo
	forge forge.Hosted
}

func (r *repository) view() *state.View { return r.cfg.Store.View() }

func (r *repository) connect(ctx context.Context) error {
	client, err := r.cfg.Links.Client(ctx, r.link)
	if err != nil {
		return err
	}
	var ok bool
	if r.forge, ok = client.(forge.Hosted); !ok {
		return ci.Errorf(ci.Unsupported, "the forge of %s cannot merge pull requests", r.link.Name)
	}
	return nil
}

// stored returns the state of a pull request. It has no State if there is no row.
func (r *repository) stored(number int) policy.Pull {
	if p := r.view().Pull(r.link, number); p != nil {
		return *p
	}
	return policy.Pull{Number: number}
}

// run returns a run from the state or the archive, or nil if it has been deleted.
func (r *repository) run(ctx context.Context, tenant ci.TenantID, id ci.RunID) (*ci.Run, error) {
	if run := r.view().Run(id); run != nil {
		return run, nil
	}
	run, err := r.cfg.Archived(ctx, tenant, id)
	if ci.KindOf(err) == ci.NotFound {
		return nil, nil
	}
	return run, err
}

// pull is the sequence.World of one pull request.
type pull struct {
	*repository
	shown *shown
	// squash and updated are from the latest Observe.
	squash  bool
	updated time.Time
}

// Save implements sequence.World. It also cancels the runs of a test that no longer matters.
func (w *pull) Save(ctx context.Context, old, next policy.Pull) (policy.Pull, error) {
	if next.State == policy.PullMerging && next.Unsettled.After(old.Unsettled) { // a request to merge follows
		err := w.checkUnreadStop(ctx, next.Number)
		if err != nil {
			return old, err
		}
	}
	op := &state.PutPull{Link: w.link.ID, Pull: next}
	if next.State == policy.PullMerging && next.Priority == policy.PriorityUrgent {
		op.PassesPause = state.MergePause(w.view(), w.link, next.Base) != nil
	}
	if _, err := w.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op}); err != nil {
		return old, err
	}
	if old.Test.Commit != old.Head && (!next.State.Active() || next.Test.Commit != old.Test.Commit || next.Test.Failure != "") {
		for _, t := range old.Test.Runs {
			if run := w.view().Run(t.Run); run != nil && !run.State.Terminal() && run.Round <= 1 {
				// If this fails, the run only costs the time that it takes to finish.
				_, _ = w.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: &state.CancelRun{Run: t.Run, Note: "the merge queue no longer needs this run"}})
			}
		}
	}
	// A command may have changed the row again. What follows must be based on this
	// decision, so such a change counts as a conflict.
	saved := w.stored(next.Number)
	if saved.State != next.State || saved.Head != next.Head || saved.Withdrawn != next.Withdrawn || !saved.Unsettled.Equal(next.Unsettled) {
		return old, ci.Errorf(ci.Conflict, "pull request %d has changed since it was stored", next.Number)
	}
	return saved, nil
}

// StartTests implements sequence.World.
func (w *pull) StartTests(ctx context.Context, p policy.Pull) (commit string, runs []policy.TestRun, err error) {
	ref := queueRefPrefix + p.Base
	if len(p.Test.Ahead) > 0 {
		ref = fmt.Sprint(speculativeRefPrefix, p.Number%speculativeRefs)
	}
	p.Test.Commit, err = w.cfg.Links.TestMerge(ctx, w.link, forge.TestMerge{
		Base: p.Test.BaseCommit, Head: p.Head, Ref: ref, Time: p.Test.Since, Message: fmt.Sprintf("Test merge of pull request %d into %s", p.Number, p.Base),
		Rebase: p.Test.Rebase,
	})
	if err == nil {
		err = w.checkNotEmpty(ctx, &p)
	}
	if err != nil {
		return "", nil, err
	}
	for _, link := range w.view().Links(w.link) {
		started, err := w.cfg.StartTests(ctx, link.ID, &p, ref)
		if err != nil {
			return "", nil, err
		}
		runs = append(runs, started...)
	}
	return p.Test.Commit, runs, nil
}

// Merge implements sequence.World.
func (w *pull) Merge(ctx context.Context, p policy.Pull) error {
	// The rest of the period is for the forge to finish a request that timed out.
	ctx, cancel := context.WithDeadline(ctx, p.Unsettled.Add(-sequence.Settle/2))
	defer cancel()
	// Branch protection may require the status. Another pull request of this commit may have replaced it.
	w.shown.status = ""
	if err := w.reportStatus(ctx, p); err != nil {
		return err
	}
	var log forge.Log
	if w.squash {
		var err error
		if log, err = w.forge.Log(ctx, w.link.Name, p.Test.Target(), p.Head); err != nil {
			return err
		}
	}
	// Neither forge can make a merge conditional on the base, so it is checked as late as possible.
	base, err := w.forge.Commit(ctx, w.link.Name, forge.BranchPrefix+p.Base)
	if err != nil {
		return err
	}
	pr, err := w.forge.PullRequest(ctx, w.link.Name, p.Number)
	if err != nil {
		return err
	}
	if base.SHA != p.Test.Target() || pr.BaseBranch != p.Base {
		return errors.New("the base has changed")
	}
	return w.cfg.Links.Write(ctx, w.link, func(r *ci.Repo) error {
		if p.Test.Rebase {
			return w.forge.Rebase(ctx, r.Name, p.Number, p.Head)
		}
		if !w.squash {
			return w.forge.Merge(ctx, r.Name, p.Number, p.Head, false)
		}
		subject, body := squashMessage(pr, log)
		return w.forge.Squash(ctx, r.Name, p.Number, p.Head, subject, body)
	})
}

// Temporary implements sequence.World.
func (*pull) Temporary(err error) bool { return reconcile.Temporary(err) }

// now has the precision and the zone of stored times.
func now() time.Time { return time.Now().UTC().Round(0) }
