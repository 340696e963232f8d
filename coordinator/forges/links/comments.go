package links

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// LinkedAt returns when a link was created, for comparisons with the forge's times.
func LinkedAt(v *state.View, r *ci.Repo) time.Time { return v.Clock().Past(r.CreatedAt, time.Now()) }

// RecentComments lists the comments after a link's cursor. A forge without comments has none.
func RecentComments(ctx context.Context, client forge.Forge, v *state.View, r *ci.Repo) ([]forge.Comment, error) {
	comments, ok := client.(forge.Hosted)
	if !ok {
		return nil, nil
	}
	return comments.RecentComments(ctx, r.Name, slices.MaxFunc([]time.Time{r.Comments.Since, LinkedAt(v, r)}, time.Time.Compare))
}

// WhyIgnored returns why a comment is not executed, or "".
func WhyIgnored(v *state.View, r *ci.Repo, c forge.Comment) string {
	switch {
	case len(decide.Commands(c.Body)) == 0:
		return "the comment has no command"
	case c.ID <= r.Comments.Floor || slices.Contains(r.Comments.Handled, c.ID):
		return "the comment was already processed"
	case c.Edited:
		return "ignored: the comment was edited; write a new one"
	case c.Author.Bot:
		return "ignored: the author is a bot"
	case c.Created.Before(LinkedAt(v, r).Truncate(time.Second)):
		return "ignored: the comment is older than the link"
	default:
		return ""
	}
}
