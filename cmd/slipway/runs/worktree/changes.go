package worktree

import (
	"cmp"
	"context"
	"strings"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

// maxChanges is the size of the longest list of changed files that a request carries, in bytes.
const maxChanges = 512 << 10

// DefaultBranch returns the ref of the repository's default branch, or "" if it has none.
func (t *Tree) DefaultBranch(ctx context.Context) string {
	for _, ref := range []string{"refs/remotes/origin/HEAD", "refs/remotes/origin/main", "refs/remotes/origin/master", "refs/heads/main", "refs/heads/master"} {
		if full, err := Git(ctx, t.Root, "rev-parse", "--verify", "--quiet", "--symbolic-full-name", ref); err == nil && full != "" {
			return full
		}
	}
	return ""
}

// Base returns the default branch, or else the current one, as the base of a pull request.
func (t *Tree) Base(ctx context.Context) Base {
	ref := t.DefaultBranch(ctx)
	if ref == "" {
		return Base{Branch: cmp.Or(t.Branch, "main"), Commit: t.SHA}
	}
	commit, _ := Git(ctx, t.Root, "rev-parse", "--verify", "--quiet", ref+"^{commit}") // empty if git fails
	return Base{Branch: strings.TrimPrefix(strings.TrimPrefix(ref, "refs/remotes/origin/"), "refs/heads/"), Commit: commit}
}

// Changes lists the files that differ between the tree's commit, or its work tree if local
// is set, and the merge base with since. A renamed file counts under both names.
//
// Without since, the base is the default branch. The changes are then unknown if there is
// no merge base or no difference: a run of the default branch must not skip everything.
func (t *Tree) Changes(ctx context.Context, since string, local bool) (paths []string, known bool, _ error) {
	against := since
	if since == "" {
		against = t.DefaultBranch(ctx)
	}
	base, err := Git(ctx, t.Root, "merge-base", "--end-of-options", against, t.SHA)
	if err != nil && since != "" {
		return nil, false, cli.Usagef("cannot use --changed-since %s: it has no commit in common with the run's; fetch it, or check its name", since)
	} else if err != nil {
		return nil, false, ctx.Err()
	}
	paths, err = t.Diff(ctx, base, local)
	list := strings.Join(paths, "\x00")
	if err != nil || len(list) >= maxChanges || !utf8.ValidString(list) || (list == "" && since == "") {
		return nil, false, err
	}
	return paths, true, nil
}

// Diff lists the files that differ between a commit and the tree's commit, or its work tree if local is set.
func (t *Tree) Diff(ctx context.Context, base string, local bool) ([]string, error) {
	commands := [][]string{{"diff", "--name-only", "--no-renames", "--ignore-submodules=none", "-z", base, t.SHA, "--"}}
	if local {
		commands = [][]string{
			{"diff", "--name-only", "--no-renames", "--ignore-submodules=none", "-z", base, "--"},
			{"ls-files", "--others", "--exclude-standard", "-z"},
		}
	}
	var list string
	for _, args := range commands {
		out, err := Git(ctx, t.Root, args...)
		if err != nil {
			return nil, err
		}
		list += out
	}
	return strings.FieldsFunc(list, func(r rune) bool { return r == 0 }), nil
}
