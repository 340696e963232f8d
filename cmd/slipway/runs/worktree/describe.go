package worktree

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Describe returns the subject and author of a commit, and the name of the repository. It leaves
// out what git cannot report, because a run does not depend on it. t may be nil.
func (t *Tree) Describe(ctx context.Context, sha string) (subject, author, repo string) {
	if t == nil || t.Root == "" {
		return "", "", ""
	}
	c := ci.Change{Repo: filepath.Base(t.Root)}
	if remotes := t.remotes(ctx); len(remotes) > 0 {
		if url, err := Git(ctx, t.Root, "remote", "get-url", remotes[0]); err == nil {
			c.Repo = ci.RepoName(ci.Source{Repo: url}, nil)
		}
	}
	if sha != "" {
		out, _ := Git(ctx, t.Root, "log", "-1", "--no-show-signature", "--encoding=UTF-8", "--format=%an%n%B", "--end-of-options", sha, "--")
		c.Author, c.Subject, _ = strings.Cut(out, "\n")
	}
	if clean := ci.NewChange(c); clean != nil { // a request must be valid UTF-8
		return clean.Subject, clean.Author, clean.Repo
	}
	return "", "", ""
}
