package worktree

import (
	"context"
	"strings"

	"github.com/slipway-ci/slipway/shared/spec"
)

type lister func() []string

// ListFiles calls the function.
func (l lister) ListFiles() []string { return l() }

// Files lists the files of the repository around dir, from its root: those of a commit, or with ""
// the tracked and untracked ones. Outside of git the list is empty.
func Files(ctx context.Context, dir, commit string) spec.FileLister {
	return lister(func() []string {
		args := []string{"ls-files", "--cached", "--others", "--exclude-standard", "--full-name", "-z", "--", ":/"}
		if commit != "" {
			args = []string{"ls-tree", "-r", "--full-tree", "--name-only", "-z", commit}
		}
		out, _ := Git(ctx, dir, args...) // empty on an error, and then nothing is checked
		return strings.FieldsFunc(out, func(r rune) bool { return r == 0 })
	})
}
