package trigger

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/dependabot"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// syncRef brings the head of the branch or tag d.Ref up to date with the forge.
func (w *worker) syncRef(ctx context.Context, d *ci.Delivery) error {
	commit, isCommit, err := w.commitOf(ctx, d.Ref)
	if err != nil {
		return err
	}
	old := w.view().Head(w.id, d.Ref)
	next := decide.Ref(old, d.Ref, commit)
	if next == nil {
		return w.unchanged(ctx, d, old, commit)
	}
	w.noteMoved(d, commit)
	w.noteBefore(next, old)
	c := &change{head: *next, delivery: d, by: w.actor(d.Sender)}
	if commit == "" {
		c.note("the ref was deleted")
		if slices.ContainsFunc(w.view().Heads(w.id), func(h *ci.Head) bool {
			return h.Pull != nil && h.Open() && forge.BranchPrefix+h.Pull.BaseBranch == d.Ref
		}) {
			w.recheck() // Gitea retargets or closes those pull requests without an event
		}
	} else if !isCommit {
		c.note("ignored: the tag does not name a commit")
		if d.Seq == 0 { // a poll records only what concerns a workflow
			c.delivery = nil
		}
	} else if err := w.evaluatePush(ctx, c, old); err != nil {
		return err
	}
	return w.record(ctx, c)
}

// evaluatePush starts the runs of a ref's new commit, once the merges that it may contain are recorded.
func (w *worker) evaluatePush(ctx context.Context, c *change, old *ci.Head) error {
	err := w.syncMerges(ctx, c.delivery)
	if err != nil {
		return err
	}
	c.head.MergesRead = max(0, w.pulls.merges.Unix())
	c.head.StartedBy, err = w.pusher(ctx, &c.head, c.delivery)
	if err != nil {
		return err
	}
	return w.evaluate(ctx, c, old, "")
}

// commitOf returns the object that a ref names, or "" if the ref does not exist. A tag can
// name a file or a directory.
func (w *worker) commitOf(ctx context.Context, ref string) (object string, isCommit bool, _ error) {
	commit, err := w.forge.Commit(ctx, w.repo().Name, ref)
	if !errors.Is(err, forge.ErrNotFound) {
		return commit.SHA, true, err
	}
	// A forge gives the same answer when Slipway has lost access to the repository.
	refs, err := w.forge.Refs(ctx, w.repo().Name)
	i := slices.IndexFunc(refs, func(r forge.Ref) bool { return r.Name == ref })
	if i < 0 {
		return "", false, err
	}
	if object = refs[i].Commit; !strings.HasPrefix(ref, forge.TagPrefix) {
		return object, true, nil
	}
	if _, err = w.forge.Commit(ctx, w.repo().Name, object); errors.Is(err, forge.ErrNotFound) {
		return object, false, nil
	}
	return object, true, err
}

// syncPull brings the head of the pull request d.PullRequest up to date with the forge.
func (w *worker) syncPull(ctx context.Context, d *ci.Delivery) error {
	if w.hosted == nil {
		return forge.ErrInvalid
	}
	now, err := w.hosted.PullRequest(ctx, w.repo().Name, d.PullRequest)
	if err != nil {
		return err
	}
	if err := w.syncDependencies(ctx, d, now); err != nil {
		return err
	}
	if err := w.syncActivities(ctx, d, now); err != nil {
		return err
	}
	old := w.view().Head(w.id, now.Ref())
	current := pullState(now)
	if current.BaseVersion, err = w.baseVersion(ctx, now); err != nil {
		return err
	}
	next, action := decide.Pull(old, current)
	if next == nil && w.needsComment(old) {
		err = w.startComment(ctx, old)
		if err != nil {
			return err
		}
		old = w.view().Head(w.id, now.Ref())
	}
	if next == nil {
		return w.unchanged(ctx, d, old, now.HeadCommit)
	}
	next.Pull.Author, next.Pull.MergeCommit = now.Author.Login, now.MergeCommit
	w.keepDetails(next, old, now)
	w.noteMoved(d, now.HeadCommit)
	w.noteBefore(next, old)
	c := &change{head: *next, delivery: d, by: w.actor(d.Sender)}
	if !causedBySender(d, old, next) {
		c.by = ci.System
	}
	if old == nil || old.Commit != next.Commit || now.Merged {
		if c.pushers, err = w.pushers(ctx, now); err != nil {
			return err
		}
	}
	if err := w.cancelObsolete(ctx, c, old); err != nil {
		return err
	}
	c.head.Pull.Title = pullTitle(now)
	if !next.Open() {
		c.note("the pull request is closed")
		return w.record(ctx, c)
	}
	newCommit := old == nil || old.Commit != next.Commit
	if newCommit && !now.Fork {
		c.head.StartedBy, err = w.pusher(ctx, &c.head, d)
		if err != nil {
			return err
		}
	}
	if err := w.noteLastComment(ctx, c, old); err != nil {
		return err
	}
	if err := w.evaluate(ctx, c, old, action); err != nil {
		return err
	}
	if w.needsComment(&c.head) {
		c.head.Pull.Commented = true
	}
	return w.record(ctx, c)
}

// causedBySender reports whether the sender of a delivery has made the change that it brought to light.
// Webhooks arrive in any order, so that of a review or a label may be the first to show another user's push.
func causedBySender(d *ci.Delivery, old, next *ci.Head) bool {
	event, action, _ := strings.Cut(d.Event, " ")
	if strings.Contains(event, "review") {
		return false
	}
	switch action {
	case forge.ActionOpened, forge.ActionSynchronize:
		return true
	case forge.ActionReopened, ci.ActionReadyForReview, forge.ActionEdited, forge.ActionClosed:
		return old != nil && old.Commit == next.Commit
	}
	return false
}

func pullState(p forge.PullRequest) decide.PullRequest {
	return decide.PullRequest{
		Number: p.Number, Commit: p.HeadCommit, HeadBranch: p.HeadBranch, BaseBranch: p.BaseBranch,
		Fork: p.Fork, Draft: p.Draft, Closed: !p.Open,
	}
}

// noteMoved makes a delivery describe the current commit.
func (w *worker) noteMoved(d *ci.Delivery, commit string) {
	if d.Commit == commit {
		return
	}
	if d.Seq != 0 {
		w.recheck()
		d.Sender = "" // who sent this delivery did not push that commit
		if d.Commit != "" && commit != "" {
			d.Outcome = append(d.Outcome, fmt.Sprintf("the head has moved from %s to %s", short(d.Commit), short(commit)))
		}
	}
	d.Commit = commit
}

// unchanged explains a delivery that has nothing new. A poll leaves no record.
func (w *worker) unchanged(ctx context.Context, d *ci.Delivery, head *ci.Head, commit string) error {
	if d.Seq == 0 {
		return nil
	}
	if d.Commit != commit {
		w.recheck()
	}
	switch {
	case !head.Open() && d.PullRequest != 0:
		return w.finish(ctx, d, "the pull request is closed")
	case !head.Open():
		return w.finish(ctx, d, "the ref does not exist")
	case d.Commit != commit:
		return w.finish(ctx, d, fmt.Sprintf("superseded: the head is %s, which was already processed", short(commit)))
	default:
		return w.finish(ctx, d, fmt.Sprintf("commit %s was already processed", short(commit)))
	}
}

func short(commit string) string { return commit[:min(len(commit), 7)] }

// actor names a user of the link's forge in runs and in the audit log.
func (w *worker) actor(login string) ci.Actor {
	if login == "" {
		return ci.System
	}
	return ci.Actor{Kind: ci.ActorUser, Name: w.repo().Forge + "/" + login}
}

// change is a new head on its way into the state.
type change struct {
	head      ci.Head
	delivery  *ci.Delivery
	by        ci.Actor
	statuses  []ci.Check
	pushers   []string
	pusher    string // set if a command runs a branch's commit again
	comment   int64
	changes   *submit.Changes // nil if they are unknown
	described *ci.Change      // nil until a run needs it
	facts     *eventFacts     // nil until an Actions run needs them
}

// login returns ci.Trigger.Login. A user who approves or restarts a commit by a command does not become its actor.
func (c *change) login() string {
	if d := c.delivery; d.Sender != "" && c.by != ci.System && (d.Kind == ci.DeliveryRef || d.Kind == ci.DeliveryPullRequest) {
		return d.Sender
	}
	if c.head.Pull != nil {
		return c.head.Pull.Author
	}
	if dependabot.Starts(&c.head) {
		return dependabot.Login
	}
	return c.pusher
}

// noteBefore records the commit that a head has moved from, for run.previous_sha and the payloads of Actions runs.
func (w *worker) noteBefore(next, old *ci.Head) {
	needed := next.Pull == nil || w.repo().Actions
	if old != nil && old.Commit != next.Commit && needed {
		next.Before = old.Commit
	}
}

func (c *change) note(format string, args ...any) {
	c.delivery.Outcome = append(c.delivery.Outcome, fmt.Sprintf(format, args...))
}

func (w *worker) record(ctx context.Context, c *change) error {
	return w.advance(ctx, c.by, &state.AdvanceRepo{
		Heads: []ci.Head{c.head}, Statuses: c.statuses, Pushers: c.pushers, Delivery: c.delivery, Comment: c.comment,
	})
}
