package render

import (
	"cmp"
	"strings"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Subject returns the pull request's title or the commit's subject, or "". It starts with a mark if a client
// has supplied the description, because a table may cut off the end.
func Subject(c *pb.ChangeSummary) string {
	text := Text(cmp.Or(c.GetPullRequest().GetTitle(), c.GetPullRequestTitle(), c.GetSubject()))
	if c.GetUnverified() && text+c.GetAuthor() != "" {
		return strings.TrimSpace("(unverified) " + text)
	}
	return text
}

// Author returns the author of the merged pull request or else of the commit, or "". Print Subject with it.
func Author(c *pb.ChangeSummary) string {
	return Text(cmp.Or(c.GetPullRequest().GetAuthor(), c.GetAuthor()))
}
