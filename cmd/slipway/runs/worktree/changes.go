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
	ref, _ := t.defaultBranch(ctx)
	return ref
}

func (t *Tree) defaultBranch(ctx context.Context) (ref, commit string) {
	candidates := []string{"refs/remotes/origin/HEAD", "refs/remotes/origin/main", "refs/remotes/origin/master", "refs/heads/main", "refs/heads/master"}
	out, _ := Git(ctx, t.Root, append([]string{"for-each-ref", "--format=%(refname) %(objectname) %(symref)"}, candidates...)...) // empty if git fails
	for _, candidate := range candidates {
		for line := range strings.Lines(out) {
			rest, found := strings.CutPrefix(line, candidate+" ")
			if found {
				commit, target, _ := strings.Cut(rest, " ")
				return cmp.Or(strings.TrimSpace(target), candidate), strings.TrimSpace(commit)
			}
		}
	}
	return "", ""
}

// Base returns the default branch, or else the current one, as the base of a pull request.
func (t *Tree) Base(ctx context.Context) Base {
	ref, commit := t.defaultBranch(ctx)
	if ref == "" {
		return Base{Branch: cmp.Or(t.Branch, "main"), Commit: t.SHA}
	}
	return Base{Branch: strings.TrimPrefix(strings.TrimPrefix(ref, "refs/remotes/origin/"), "refs/heads/"), Commit: commit}
}

// BaseNamed returns the branch that a user has named as the base of a pull request. The origin's branch wins over
// a local one, because the pull request is for the origin's.
func (t *Tree) BaseNamed(ctx context.Context, name string) (Base, error) {
	for _, ref := range []string{"refs/remotes/origin/" + name, "refs/heads/" + name, "refs/remotes/" + name, name} {
		full, _ := Git(ctx, t.Root, "rev-parse", "--verify", "--quiet", "--symbolic-full-name", "--end-of-options", ref) // empty if git fails
		branch, isLocal := strings.CutPrefix(full, "refs/heads/")
		tracking, isRemote := strings.CutPrefix(full, "refs/remotes/")
		if isRemote {
			_, branch, _ = strings.Cut(tracking, "/")
		}
		if isLocal || isRemote {
			commit, err := Git(ctx, t.Root, "rev-parse", "--verify", full+"^{commit}")
			return Base{Branch: branch, Commit: commit}, err
		}
	}
	names, err := Git(ctx, t.Root, "for-each-ref", "--count=20", "--sort=-committerdate", "--format=%(refname:short)", "refs/heads", "refs/remotes")
	if err != nil {
		return Base{}, err
	}
	return Base{}, cli.Usagef("cannot find the branch %q; fetch it, or name one of %s", name, strings.Join(strings.Fields(names), ", "))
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
	if err != nil || !fitsRequest(paths) || (len(paths) == 0 && since == "") {
		return nil, false, err
	}
	return paths, true, nil
}

func fitsRequest(paths []string) bool {
	list := strings.Join(paths, "\x00")
	return len(list) < maxChanges && utf8.ValidString(list)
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
