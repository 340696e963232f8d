package notify

import (
	"context"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// mergePayload is the body of a webhook about a merge queue. Receivers depend on its field names.
type mergePayload struct {
	ID          string         `json:"id"`
	Type        ci.NotifyEvent `json:"type"`
	Timestamp   time.Time      `json:"timestamp"`
	Tenant      ci.TenantID    `json:"tenant"`
	Repo        string         `json:"repo"`
	Branch      string         `json:"branch"`
	URL         string         `json:"url,omitempty"`
	PullRequest pullPart       `json:"pull_request,omitzero"`
	Message     string         `json:"message,omitempty"`
}

type pullPart struct {
	Number      int    `json:"number"`
	Title       string `json:"title"`
	Author      string `json:"author"`
	Head        string `json:"head"`
	MergeCommit string `json:"merge_commit,omitempty"`
}

// mergeHeadlines take a subject and a branch.
var mergeHeadlines = map[ci.NotifyEvent]string{
	ci.NotifyMergeCompleted: "✅ %s merged into %s",
	ci.NotifyMergeFailed:    "❌ %s was removed from the merge queue of %s",
	ci.NotifyMergeMismatch:  "🚨 %s merged into %s, but not verifiably as tested",
	ci.NotifyMergePaused:    "⏸️ %s: the merge queue of %s is paused",
	ci.NotifyMergeResumed:   "▶️ %s: the merge queue of %s has resumed",
}

// deliverMerge is deliver for a notification about a merge queue.
func (s *Sender) deliverMerge(ctx context.Context, n *ci.Notification, op *state.RecordNotification) error {
	about, link := n.Merge, ""
	if s.cfg.PullURL != nil {
		link = s.cfg.PullURL(about.Link, about.Number)
	}
	var message any = mergePayload{
		ID: n.ID, Type: n.Event, Timestamp: n.At.UTC(), Tenant: n.Tenant, Repo: about.Repo, Branch: about.Base, URL: link, Message: n.Message,
		PullRequest: pullPart{Number: about.Number, Title: about.Title, Author: about.Author, Head: about.Head, MergeCommit: about.MergeCommit},
	}
	if about.To.Kind == ci.NotifySlack {
		subject := about.Repo
		if about.Number != 0 {
			subject = fmt.Sprintf("%s#%d (%s)", about.Repo, about.Number, about.Title)
		}
		message = slackMessage(fmt.Sprintf(mergeHeadlines[n.Event], subject, about.Base), n.Message, link, "Merge queue")
	}
	op.Matched = true
	return s.post(ctx, n, "", about.To, message, op)
}
