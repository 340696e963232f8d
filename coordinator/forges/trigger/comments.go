package trigger

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// cursorLag keeps polling behind the newest comment, because a forge can list a
	// comment later than a newer one. It also limits how often the cursor is written.
	cursorLag  = 5 * time.Minute
	maxReplies = 5
)

func (w *worker) linkedAt() time.Time { return links.LinkedAt(w.view(), w.repo()) }

func (w *worker) recentComments(ctx context.Context) ([]forge.Comment, error) {
	return links.RecentComments(ctx, w.forge, w.view(), w.repo())
}

// lastComment returns an ID that no unexecuted comment exceeds now.
func (w *worker) lastComment(ctx context.Context) (id int64, _ error) {
	comments, err := w.recentComments(ctx)
	for _, c := range comments {
		id = max(id, c.ID)
	}
	return id, err
}

func (w *worker) ignored(c forge.Comment) string { return links.WhyIgnored(w.view(), w.repo(), c) }

func (w *worker) deliveredComment(ctx context.Context, d *ci.Delivery) error {
	if w.hosted == nil {
		return forge.ErrInvalid
	}
	c, err := w.hosted.Comment(ctx, w.repo().Name, d.Comment)
	if err != nil {
		return err
	}
	if why := w.ignored(c); why != "" {
		return w.finish(ctx, d, why)
	}
	return w.execute(ctx, d, c)
}

func (w *worker) pollComments(ctx context.Context) error {
	var comments []forge.Comment
	if err := within(ctx, func(ctx context.Context) (err error) { comments, err = w.recentComments(ctx); return err }); err != nil {
		return err
	}
	var found []ci.Delivery
	var newest time.Time
	byID := map[int64]forge.Comment{}
	for _, c := range comments {
		if newest = later(newest, c.Created); w.ignored(c) == "" {
			byID[c.ID] = c
			found = append(found, ci.Delivery{Kind: ci.DeliveryComment, Event: pollEvent, Sender: c.Author.Login, PullRequest: c.Number, Comment: c.ID})
		}
	}
	err := w.each(ctx, found, func(ctx context.Context, d *ci.Delivery) error { return w.execute(ctx, d, byID[d.Comment]) })
	if r := w.repo(); err != nil || newest.Sub(later(r.Comments.Since, w.linkedAt())) < 2*cursorLag {
		return err
	}
	return w.advance(ctx, ci.System, &state.AdvanceRepo{CommentsSince: newest.Add(-cursorLag).UTC()})
}

// execute runs the commands of a comment. It refuses those whose writer may have seen another head than the current one.
func (w *worker) execute(ctx context.Context, d *ci.Delivery, comment forge.Comment) error {
	found := &ci.Delivery{Kind: ci.DeliveryPullRequest, Event: pollEvent, PullRequest: comment.Number, Comment: comment.ID}
	if err := w.syncPull(ctx, found); err != nil {
		return err
	}
	old := w.view().Head(w.id, ci.PullRef(comment.Number))
	commands := decide.Commands(comment.Body)
	if !old.Open() && !slices.ContainsFunc(commands, func(c decide.Command) bool { return decide.Delegated(c.Name) }) {
		d.Outcome = append(d.Outcome, "ignored: the pull request is closed")
		return w.advance(ctx, ci.System, &state.AdvanceRepo{Delivery: d, Comment: comment.ID})
	}
	login := comment.Author.Login
	denied := w.authorize(ctx, login)
	if _, refused := errors.AsType[refusal](denied); denied != nil && !refused {
		return denied
	}
	timeline, err := w.timeline(ctx, old, comment)
	if err != nil {
		return err
	}
	c := &change{head: ci.Head{Pull: &ci.PullHead{}}, delivery: d, by: w.actor(login), comment: comment.ID}
	if old.Open() {
		c.head = *old
		c.head.Pull, c.head.Checks, d.Commit = new(*old.Pull), slices.Clone(old.Checks), old.Commit
	}
	for i, command := range commands {
		result, err := "", denied
		stale := decide.CheckHead(old, command, timeline)
		switch {
		case err != nil:
		case stale != nil && decide.Delegated(command.Name):
			result, err = w.refuse(ctx, comment, i, command, stale)
		case stale != nil:
			err = refusal(stale.Error())
		case decide.Delegated(command.Name):
			result, err = w.delegate(ctx, comment, i, command)
		case !old.Open():
			err = refusal("the pull request is closed")
		default:
			result, err = w.command(ctx, c, command, "comment "+strconv.FormatInt(comment.ID, 10)+" "+strconv.Itoa(i), login)
		}
		if refusal, ok := errors.AsType[refusal](err); ok {
			result = "refused: " + string(refusal)
		} else if err != nil {
			return err
		}
		reply := brief(fmt.Sprintf("%s by %s: %s", command.Name, login, result))
		c.note("%s", reply)
		replies := append(slices.Clone(c.head.Pull.Replies), reply)
		c.head.Pull.Replies = replies[max(0, len(replies)-maxReplies):]
	}
	if !old.Open() {
		return w.advance(ctx, ci.System, &state.AdvanceRepo{Delivery: d, Comment: comment.ID})
	}
	return w.record(ctx, c)
}

// refusal is the answer to a command that cannot be executed. Repeating it does not help.
type refusal string

func (r refusal) Error() string { return string(r) }

var errPermission = refusal("this needs write access to the repository")

// authorize asks the forge, at the time of execution, whether a user may control runs.
func (w *worker) authorize(ctx context.Context, login string) error {
	if w.hosted == nil {
		return errPermission
	}
	permission, err := w.hosted.Permission(ctx, w.repo().Name, login)
	if errors.Is(err, forge.ErrHidden) {
		return refusal(string(errPermission) + ": " + err.Error())
	}
	if err == nil && permission < forge.PermissionWrite {
		return errPermission
	}
	return err
}

// command executes one command and describes the result. event identifies it in
// idempotency keys.
func (w *worker) command(ctx context.Context, c *change, command decide.Command, event, login string) (string, error) {
	if command.Name == decide.OKToTest {
		if !c.head.Pull.Fork {
			return w.allowDependabot(ctx, c, login)
		}
		c.head.Pull.ApprovedBy = login
		return "approved commit " + short(c.head.Commit), w.evaluate(ctx, c, &c.head, "")
	}
	runs, err := w.runsOf(ctx, c.head.Checks)
	if err != nil {
		return "", err
	}
	ctl := control{worker: w, by: c.by, event: event}
	switch command.Name {
	case decide.Cancel:
		err = ctl.cancel(ctx, runs, strings.Join(command.Args, " "))
	case decide.Skip:
		err = ctl.skip(ctx, runs, command.Args)
	default:
		err = ctl.retry(ctx, c, runs, command.Args)
	}
	return strings.Join(ctl.results, "; "), err
}
