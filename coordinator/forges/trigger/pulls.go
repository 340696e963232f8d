package trigger

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// listAllAfter is how often a poll lists all open pull requests and not only the updated ones.
	listAllAfter = time.Hour
	// updateLag allows for a forge that lists an update late, or whose clock is behind.
	updateLag = 5 * time.Minute
)

// pullPoll records when the last complete poll started, the last one of all pull requests, and the last list of merges.
type pullPoll struct{ last, all, merges time.Time }

// listPulls returns the pull requests to compare with the state. all reports that every open one is among them.
func (w *worker) listPulls(ctx context.Context) (pulls []forge.PullRequest, all bool, err error) {
	if updates, ok := w.forge.(forge.PullUpdates); ok && w.repo().Ready && time.Since(w.pulls.all) < listAllAfter {
		pulls, err = updates.UpdatedPullRequests(ctx, w.repo().Name, w.pulls.last.Add(-updateLag))
		return pulls, false, err
	}
	if w.hosted != nil {
		pulls, err = w.hosted.OpenPullRequests(ctx, w.repo().Name)
	}
	return pulls, true, err
}

// baseVersion returns ci.PullHead.BaseVersion. It is unknown if the forge refuses to say.
func (w *worker) baseVersion(ctx context.Context, p forge.PullRequest) (int, error) {
	if w.hosted == nil || !p.Open {
		return 0, nil
	}
	retargets, err := w.hosted.Retargets(ctx, w.repo().Name, p.Number)
	switch {
	case err == nil:
		return len(retargets) + 1, nil
	case reconcile.Temporary(err):
		return 0, err
	}
	return 0, nil
}

// pushers asks the forge who has pushed to a pull request, which a poll does not show. The answer is
// stored, because promotions need it too and Gitea forgets it on a retarget.
func (w *worker) pushers(ctx context.Context, p forge.PullRequest) ([]string, error) {
	if w.hosted == nil {
		return nil, nil
	}
	logins, err := w.hosted.Pushers(ctx, w.repo().Name, p)
	if err != nil && !reconcile.Temporary(err) { // runs do not depend on it, and the review's verdict shows the error
		return nil, nil
	}
	return logins, err
}

// cancelObsolete cancels the runs of a pull request that was closed or retargeted. The merge
// queue cancels its own.
func (w *worker) cancelObsolete(ctx context.Context, c *change, old *ci.Head) error {
	p, why := c.head.Pull, "the pull request was closed"
	if c.head.Open() {
		if old == nil || !decide.Retargeted(old.Pull, p.BaseBranch, p.BaseVersion) {
			return nil
		}
		why = "the base branch of the pull request was changed"
	}
	var runs []ci.RunID
	w.view().ActiveRuns(func(r *ci.Run) bool {
		t := r.Trigger
		if t == nil || t.Repo != w.id || t.PullRequest != p.Number || t.Event != ci.OnPullRequest || t.Check == "" {
			return true
		}
		// An earlier attempt at this change may have created the runs for the new base.
		known := slices.ContainsFunc(old.Checks, func(c ci.Check) bool { return c.Run == r.ID })
		if !r.State.Terminal() && r.Cancel == nil && (!c.head.Open() || known || t.BaseBranch != p.BaseBranch) {
			runs = append(runs, r.ID)
		}
		return true
	})
	for _, id := range runs {
		_, err := w.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: &state.CancelRun{Run: id, Note: why}})
		if err == nil {
			c.note("canceled run %s: %s", id, why)
		} else if reconcile.Temporary(err) { // any other error means that it has finished
			return err
		}
	}
	return nil
}

// requeue asks again for the merge of a pull request that failed in the merge queue.
func (c *control) requeue(ctx context.Context, h *ci.Head, comment int64) error {
	w := c.worker
	p := w.view().Pull(w.repo(), h.Pull.Number)
	if p == nil || p.Head != h.Commit || p.Base != h.Pull.BaseBranch {
		return nil
	}
	if p.Failed() {
		op := &state.RequestMerge{Link: w.id, Number: p.Number, Head: p.Head, Base: p.Base, Comment: comment}
		if _, err := w.cfg.Proposer.Propose(ctx, state.Command{Actor: c.by, Op: op}); err != nil {
			return ci.Errorf(ci.Unavailable, "cannot queue pull request %d again: %w", p.Number, err)
		}
	} else if comment == 0 || p.Comment != comment { // otherwise another link or leader has executed this comment
		return nil
	}
	c.results = append(c.results, "queued the pull request for a merge again")
	return nil
}

// retryQueue handles the re-run button of the merge queue's status.
func (c *control) retryQueue(ctx context.Context, h *ci.Head) error {
	runs, err := c.worker.runsOf(ctx, h.Checks)
	if err != nil {
		return err
	}
	for _, r := range runs {
		if err := c.apply(ctx, r, failed(r), "retried "+r.Workflow.Name, &state.RetryRun{Run: r.ID, Mode: state.RetryFailed}); err != nil {
			return err
		}
	}
	return c.requeue(ctx, h, 0)
}
