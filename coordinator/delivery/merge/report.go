package merge

import (
	"context"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

const commentMarker = "merge"

// shown is what this leader last wrote to the forge for a pull request.
type shown struct {
	status, comment string
	failure         explanation
}

// report brings the forge up to date: the status, the comment, and the branch after a merge.
func (w *pull) report(ctx context.Context, p policy.Pull) error {
	if p.State == "" || p.Reported {
		return nil
	}
	stored := p
	err := w.deleteBranch(ctx, &p)
	if reconcile.Temporary(err) {
		return err
	}
	if err != nil {
		p.Message, p.Commented = ci.Cut("its branch was not deleted: "+err.Error(), 1000), true
	}
	err = w.reportStatus(ctx, p)
	if text := w.describe(ctx, p); err == nil && p.Commented && text != w.shown.comment {
		err = w.cfg.Links.Write(ctx, w.link, func(r *ci.Repo) error {
			_, err := w.forge.UpsertComment(ctx, r.Name, p.Number, commentMarker, text)
			return err
		})
		if err == nil {
			w.shown.comment = text
		}
	}
	if p.State.Ended() && !reconcile.Temporary(err) {
		p.Reported = true
		_, err = w.Save(ctx, stored, p)
	}
	return err
}

func (w *pull) reportStatus(ctx context.Context, p policy.Pull) error {
	if p.State == policy.PullMerged {
		return nil
	}
	// A status belongs to a commit, which several pull requests can share. It passes only if it does for all.
	verdict, failed, own := p.Verdict, p.Failed(), p
	for _, other := range w.view().Pulls(w.link) {
		failed = failed && (other.Head != p.Head || !other.State.Active())
		if other.Head == p.Head && !other.State.Ended() && (p.State.Ended() || !other.Verdict.Open()) {
			p.State, verdict = other.State, other.Verdict
			if !verdict.Open() {
				break
			}
		}
	}
	status := forge.Status{
		Name: policy.PullStatus, State: forge.StatePending, Description: verdict.Summary(), Summary: links.VerdictTable(verdict),
		URL: fmt.Sprintf("%s/pulls/%s/%d", w.cfg.Links.URL(), w.link.ID, p.Number),
	}
	switch {
	case p.State.Ended():
		// Not a success: the commit could be proposed again for a branch that has a policy.
		status.State, status.Description, status.Summary = forge.StateCanceled, p.Message, ""
	case failed:
		status.State, status.Description = forge.StateFailure, "Removed from the queue: "+p.Message
		status.Summary = w.describe(ctx, own)
		if t, ok := failedRun(&own); ok {
			status.URL = w.runURL(t.Run)
		}
	case verdict.Open():
		status.State = forge.StateSuccess
		if p.State == policy.PullWaiting && p.RequestedBy != (ci.Actor{}) && p.Message != "" {
			status.Description = p.Message
		} else if pause := state.MergePause(w.view(), w.link, p.Base); pause != nil && p.State.InQueue() && p.Priority != policy.PriorityUrgent {
			status.Description = "The merge queue is " + pause.String()
		}
	}
	digest := fmt.Sprint(p.Head, status)
	if digest == w.shown.status {
		return nil
	}
	w.shown.status = "" // a write that fails may still take effect
	err := w.cfg.Links.Write(ctx, w.link, func(r *ci.Repo) error { return w.forge.SetStatus(ctx, r.Name, p.Head, status) })
	if err == nil {
		w.shown.status = digest
	}
	return err
}

// describe returns the queue state and the conditions of a pull request in Markdown.
func (w *pull) describe(ctx context.Context, p policy.Pull) string {
	var b strings.Builder
	head, base := links.Code(ci.Cut(p.Head, 12)), links.Code(p.Base)
	switch p.State {
	case policy.PullWaiting:
		switch {
		case p.RequestedBy != ci.Actor{} && p.Verdict.Open() && p.Message != "":
			fmt.Fprintf(&b, "**Cannot enter the queue** of %s yet.", base)
		case p.RequestedBy != ci.Actor{}:
			fmt.Fprintf(&b, "**Merge requested.** %s enters the queue of %s when all conditions are met.", head, base)
		case p.Verdict.Open():
			fmt.Fprintf(&b, "**Ready to merge.** Comment `/merge` to queue %s.", head)
		default:
			fmt.Fprintf(&b, "**Not ready to merge** %s into %s.", head, base)
		}
	case policy.PullQueued:
		fmt.Fprintf(&b, "**Queued.** %s is waiting in the queue of %s. Comment `/merge cancel` to withdraw it.", head, base)
	case policy.PullTesting, policy.PullMerging:
		b.WriteString(describeTest(&p.Test, head, base))
	case policy.PullRemoved:
		remedy := "It stays out until a user comments `/merge`, also after a push."
		if p.Failed() {
			remedy = "Push a change or comment `/retry` to try again."
		}
		fmt.Fprintf(&b, "**Removed from the queue** of %s. %s", base, remedy)
	case policy.PullMerged:
		fmt.Fprintf(&b, "**Merged** %s into %s as %s.", head, base, links.Code(ci.Cut(p.MergeCommit, 12)))
	case policy.PullClosed:
		b.WriteString("**Not in the queue.**")
	}
	if p.Mismatch {
		b.WriteString("\n\n**Warning: the branch may now hold code that was not tested.**")
	}
	if p.Priority != "" && !p.State.Ended() {
		fmt.Fprintf(&b, " Priority: %s.", p.Priority)
	}
	if pause := state.MergePause(w.view(), w.link, p.Base); pause != nil && !p.State.Ended() {
		fmt.Fprintf(&b, "\n\n**The queue is paused** by %s: %s. Only urgent pull requests merge. Comment `/merge resume` to continue.",
			links.Code(pause.By.String()), links.Code(pause.Reason))
	}
	if p.Message != "" {
		b.WriteString("\n\n" + links.Code(p.Message))
	}
	if failure := w.explainFailure(ctx, &p); failure != "" {
		b.WriteString("\n\n" + strings.TrimSpace(failure))
	}
	if !p.State.Ended() {
		b.WriteString("\n\n" + links.VerdictTable(p.Verdict))
	}
	return b.String()
}

func describeTest(t *policy.Test, head, base string) string {
	switch {
	case t.Failure != "":
		return fmt.Sprintf("**Waiting** in the queue of %s. Its test behind %s failed: %s. If one of them leaves the queue, %s is tested again.",
			base, links.Code(t.AheadText()), links.Code(t.Failure), head)
	case len(t.Ahead) > 0 && t.Confirmed == "":
		return fmt.Sprintf("**Testing** %s against %s behind %s. It merges after them, when the tests have passed.", head, base, links.Code(t.AheadText()))
	}
	return fmt.Sprintf("**Testing** %s against %s at %s. It merges when the tests have passed.", head, base, links.Code(ci.Cut(t.Target(), 12)))
}
