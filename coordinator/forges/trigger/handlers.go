package trigger

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
)

// Handle adds a handler for the comment commands that do not control runs (see
// decide.Delegated). Handlers are asked in order. Call it before Run.
func (s *Service) Handle(h links.CommandHandler) { s.handlers = append(s.handlers, h) }

// delegate passes the command at an index of a comment to the handlers, posts the reply
// and returns its summary.
func (w *worker) delegate(ctx context.Context, comment forge.Comment, index int, command decide.Command) (string, error) {
	if w.hosted == nil {
		return "", forge.ErrInvalid
	}
	r, id := w.repo(), fmt.Sprintf("%d/%d", comment.ID, index)
	pull, err := w.storedPull(ctx, comment.Number)
	if err != nil {
		return "", err
	}
	c := links.Command{
		Repo: r, Pull: pull, Name: command.Name, Args: command.Args, Comment: comment.ID,
		Actor: w.actor(comment.Author.Login), Key: key(w.id, "command", id),
	}
	if f := w.view().Forge(r.Forge); f != nil {
		if u := w.view().UserByAccount(f.URL, strconv.FormatInt(comment.Author.ID, 10)); u != nil && u.Removed == nil {
			c.User = u
		}
	}
	reply, err := links.Reply{}, links.ErrOtherCommand
	for i := 0; i < len(w.handlers) && errors.Is(err, links.ErrOtherCommand); i++ {
		reply, err = w.handlers[i](ctx, c)
	}
	if reconcile.Temporary(err) {
		return "", err
	}
	if err != nil {
		reply = links.Reply{Summary: "refused: " + err.Error(), Markdown: fmt.Sprintf("%s was refused: %s", links.Code(c.Name), links.Code(err.Error()))}
	}
	if reply.Markdown != "" {
		return reply.Summary, w.reply(ctx, comment.Number, "reply/"+string(w.id)+"/"+id, reply.Markdown)
	}
	return reply.Summary, nil
}
