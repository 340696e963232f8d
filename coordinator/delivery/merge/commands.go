package merge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/merge/sequence"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// Command is the links.CommandHandler of /merge, and of /why without arguments.
func (s *Service) Command(ctx context.Context, c links.Command) (links.Reply, error) {
	if c.Name != "/merge" && (c.Name != "/why" || len(c.Args) > 0) {
		return links.Reply{}, links.ErrOtherCommand
	}
	if all := s.cfg.Store.View().Links(c.Repo); len(all) > 0 && all[0].ID != c.Repo.ID {
		return links.Reply{Summary: "left to the repository's oldest link"}, nil
	}
	switch {
	case len(c.Args) > 0 && (strings.EqualFold(c.Args[0], "pause") || strings.EqualFold(c.Args[0], "resume")):
		return s.pause(ctx, c)
	case c.Pull.Merged:
		return links.Reply{}, errors.New("the pull request is already merged")
	case !c.Pull.Open:
		return links.Reply{}, errors.New("the pull request is closed")
	}
	w := &pull{repository: &repository{cfg: &s.cfg, link: c.Repo}, shown: &shown{}}
	p, err := w.current(ctx, c.Pull.Number)
	if ci.KindOf(err) == ci.Conflict { // the queue's loop stored the new head first
		p, err = w.current(ctx, c.Pull.Number)
	}
	if ci.KindOf(err) == ci.Conflict {
		err = ci.Errorf(ci.Unavailable, "%w", err)
	}
	if err != nil {
		return links.Reply{}, err
	}
	if c.Name == "/why" {
		text := w.describe(ctx, p)
		if position := p.Position(w.view().Pulls(c.Repo)); position > 1 {
			text += fmt.Sprintf("\nPosition in the queue: %d.\n", position)
		}
		return links.Reply{Summary: p.Verdict.Summary(), Markdown: text}, nil
	}
	op := &state.RequestMerge{Link: c.Repo.ID, Number: p.Number, Head: c.Pull.HeadCommit, Base: c.Pull.BaseBranch, Comment: c.Comment}
	summary := fmt.Sprintf("requested the merge of %.7s", p.Head)
	switch arg := strings.ToLower(strings.Trim(strings.Join(c.Args, " "), "`")); {
	case len(c.Args) > 0 && strings.EqualFold(c.Args[0], "cancel"):
		op.Withdraw, summary = true, "withdrew the merge request"
	case policy.Priority(arg).Valid():
		op.Priority, summary = policy.Priority(arg), summary+" with priority "+arg
	case arg != "" && (len(arg) < 7 || !strings.HasPrefix(p.Head, arg)):
		return links.Reply{}, fmt.Errorf("write /merge, /merge cancel, /merge high, urgent or normal, /merge pause REASON, /merge resume, or /merge with the current head, %s", p.Head)
	}
	_, err = s.cfg.Proposer.Propose(ctx, state.Command{Actor: c.Actor, Op: op})
	if ci.KindOf(err) == ci.Conflict { // the head has just moved, so the comment must be checked against the new one
		err = ci.Errorf(ci.Unavailable, "%w", err)
	}
	return links.Reply{Summary: summary}, err
}

// pause executes /merge pause and /merge resume. They also work on a merged pull request, which is often the reason for a pause.
func (s *Service) pause(ctx context.Context, c links.Command) (links.Reply, error) {
	op := &state.PauseMerges{Link: c.Repo.ID, Base: c.Pull.BaseBranch, Reason: strings.Join(c.Args[1:], " "), Resume: strings.EqualFold(c.Args[0], "resume")}
	verb := "resumed"
	if r := (&repository{cfg: &s.cfg, link: c.Repo}); !op.Resume {
		if verb = "paused"; len(r.policies(r.view(), op.Base)) == 0 {
			return links.Reply{}, fmt.Errorf("branch %s has no merge queue, because no review policy applies to it", op.Base)
		}
	}
	if _, err := s.cfg.Proposer.Propose(ctx, state.Command{Actor: c.Actor, Op: op}); err != nil {
		return links.Reply{}, err
	}
	return links.Reply{Summary: verb + " the merge queue of " + op.Base, Markdown: fmt.Sprintf("The merge queue of %s is %s.", links.Code(op.Base), verb)}, nil
}

// checkUnreadStop returns a ci.Conflict while a comment that would stop a merge has yet to be executed.
// A poll, or a delayed webhook, can bring it minutes after it was written.
func (r *repository) checkUnreadStop(ctx context.Context, number int) error {
	comments, err := links.RecentComments(ctx, r.forge, r.view(), r.link)
	if err != nil {
		return err
	}
	v := r.view()
	link := cmp.Or(v.Repo(r.link.ID), r.link)
	for _, comment := range comments {
		stops := func(c decide.Command) bool {
			return c.Name == "/merge" && len(c.Args) > 0 && (c.Args[0] == "pause" || (c.Args[0] == "cancel" && comment.Number == number))
		}
		if links.WhyIgnored(v, link, comment) == "" && slices.ContainsFunc(decide.Commands(comment.Body), stops) {
			return ci.Errorf(ci.Conflict, "a comment on pull request %d has yet to be executed", comment.Number)
		}
	}
	return nil
}

// current evaluates a pull request now. It stores the result only if the queue's loop has not
// seen this head yet, and takes no action: that is left to the loop.
func (w *pull) current(ctx context.Context, number int) (policy.Pull, error) {
	old := w.stored(number)
	if err := w.connect(ctx); err != nil {
		return old, err
	}
	f, err := w.Observe(ctx, old)
	switch {
	case err != nil:
		return old, err
	case !f.Open:
		return old, errors.New("the pull request is closed")
	case len(f.Verdict.Policies) == 0:
		// Slipway's account may hold rights on the forge that the comment's author lacks.
		return old, fmt.Errorf("no review policy applies to branch %s; change the base of the pull request to a branch that has one, "+
			"or ask an administrator to add one with `slipway policy apply`", f.Base)
	case old.Head == f.Head && old.Base == f.Base && !old.State.Ended():
		old.Verdict = f.Verdict
		return old, nil
	}
	next, _ := sequence.Next(old, f)
	if next.State == policy.PullMerging {
		return old, errors.New("an earlier merge request has not been answered yet; try again in a minute")
	}
	return w.Save(ctx, old, next)
}
