package wire

import (
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Change renders what is known of a source's commit. It returns nil if nothing is. c may be nil.
func Change(src ci.Source, c *ci.Change) *pb.ChangeSummary {
	repository := strings.ToValidUTF8(ci.RepoName(src, c), "\ufffd")
	if c == nil && repository == "" {
		return nil
	}
	m := &pb.ChangeSummary{Repository: repository}
	if c != nil {
		m.Subject, m.Author, m.PullRequestTitle, m.Unverified = c.Subject, c.Author, c.Title, !c.Verified
	}
	return m
}
