package git

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
)

var _ interface {
	forge.TestMerger
	forge.TreeComparer
} = (*client)(nil)

// maxRebased is how many commits a rebase may replay. It is GitHub's limit.
const maxRebased = 100

// withHistory fetches commits with their history into a cache of its own, and locks it. That cache is shared by
// all credentials for the URL, because an App's token changes with each call; no method reads files from it.
func (c *client) withHistory(ctx context.Context, repo string, commits ...string) (a address, dir string, unlock func(), err error) {
	a, err = c.address(repo)
	if err = errors.Join(err, check.Commits(commits...)); err != nil {
		return a, "", nil, err
	}
	dir = filepath.Join(c.cfg.CacheDir, fmt.Sprintf("merge-%.16x-%d%s", sha256.Sum256([]byte(repo)), len(commits[0]), cacheSuffix))
	if unlock, err = lockCache(ctx, dir); err != nil {
		return a, "", nil, err
	}
	if err = c.initCache(ctx, dir, commits[0]); err == nil {
		_ = os.Chtimes(dir, time.Now(), time.Now()) // for sweep
		args := []string{"--", repo}
		for i, commit := range commits {
			args = append(args, fmt.Sprintf("+%s:refs/merge/%d", commit, i))
		}
		err = c.fetchInto(ctx, a, dir, args...)
	}
	if err != nil {
		unlock()
	}
	return a, dir, unlock, err
}

// SameTree implements forge.TreeComparer.
func (c *client) SameTree(ctx context.Context, repo, a, b string) (bool, error) {
	_, dir, unlock, err := c.withHistory(ctx, repo, a, b)
	if err != nil {
		return false, err
	}
	defer unlock()
	return c.sameTree(ctx, dir, a, b)
}

func (c *client) sameTree(ctx context.Context, dir, a, b string) (bool, error) {
	out, err := c.local(ctx, dir, "rev-parse", a+"^{tree}", b+"^{tree}")
	trees := strings.Fields(string(out))
	return err == nil && len(trees) == 2 && trees[0] == trees[1], err
}

// MergesTo implements forge.TreeComparer.
func (c *client) MergesTo(ctx context.Context, repo string, m forge.TestMerge, commit string) (bool, error) {
	_, dir, unlock, err := c.withHistory(ctx, repo, m.Base, m.Head, commit)
	if err != nil {
		return false, err
	}
	defer unlock()
	tree, err := c.resultTree(ctx, dir, m)
	if errors.Is(err, forge.ErrConflict) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	return c.sameTree(ctx, dir, tree, commit)
}

// TestMerge implements forge.TestMerger.
func (c *client) TestMerge(ctx context.Context, repo string, m forge.TestMerge) (string, error) {
	if !strings.HasPrefix(m.Ref, "refs/slipway/") || !forge.IsRef(forge.BranchPrefix+m.Ref) {
		return "", fmt.Errorf("%w: %q is not a ref below refs/slipway/", forge.ErrInvalid, m.Ref)
	}
	a, dir, unlock, err := c.withHistory(ctx, repo, m.Base, m.Head)
	if err != nil {
		return "", err
	}
	defer unlock()
	tree, err := c.resultTree(ctx, dir, m)
	if err != nil {
		return "", err
	}
	missing, err := c.local(ctx, dir, "rev-list", "--max-count=1", m.Base, "^"+m.Head)
	if err != nil {
		return "", err
	}
	if len(missing) == 0 {
		// A rebase skips patches that the base has, so its tree can differ from the head's.
		if same, err := c.sameTree(ctx, dir, tree, m.Head); same || err != nil {
			return m.Head, err
		}
	}
	commit, err := commitTree(ctx, dir, m, tree, m.Base, m.Head)
	if err != nil {
		return "", err
	}
	if _, err := c.remote(ctx, a, dir, "push", "--quiet", "--", repo, "+"+commit+":"+m.Ref); err != nil {
		if strings.Contains(err.Error(), "[remote rejected]") && !strings.Contains(err.Error(), "lock") {
			return "", fmt.Errorf("%w: the forge rejected the push to %s: %s", forge.ErrDenied, m.Ref, strings.TrimPrefix(err.Error(), forge.ErrUnavailable.Error()+": "))
		}
		return "", err
	}
	return commit, nil
}

func (c *client) resultTree(ctx context.Context, dir string, m forge.TestMerge) (string, error) {
	if m.Rebase {
		return c.rebaseTree(ctx, dir, m)
	}
	return c.mergeTree(ctx, dir, m.Base, m.Head)
}

// rebaseTree replays the commits that git rebase would: no merges, and none whose patch the base already has.
func (c *client) rebaseTree(ctx context.Context, dir string, m forge.TestMerge) (string, error) {
	out, err := c.local(ctx, dir, "log", "--format=%H %P", "--reverse", "--topo-order", "--no-merges", "--cherry-pick", "--right-only", m.Base+"..."+m.Head, "--")
	if err != nil {
		return "", err
	}
	if count := strings.Count(string(out), "\n"); count > maxRebased {
		return "", fmt.Errorf("%w: a rebase can replay %d commits, and this one has %d; squash some", forge.ErrInvalid, maxRebased, count)
	}
	if err := c.checkMergeCommits(ctx, dir, m); err != nil {
		return "", err
	}
	tree := m.Base + "^{tree}"
	for line := range strings.Lines(string(out)) {
		commit, parent, _ := strings.Cut(strings.TrimSpace(line), " ")
		if parent == "" {
			return "", fmt.Errorf("%w: commit %.7s has no common history with the base", forge.ErrConflict, commit)
		}
		// A sibling of the commit makes its parent the merge base. git has an option for that only from 2.40.
		sibling, err := commitTree(ctx, dir, m, tree, parent)
		if err != nil {
			return "", err
		}
		if tree, err = c.mergeTree(ctx, dir, sibling, commit); err != nil {
			return "", fmt.Errorf("rebasing commit %.7s: %w", commit, err)
		}
	}
	return tree, nil
}

// checkMergeCommits refuses a merge commit that differs from the plain merge of its parents,
// because a rebase would drop that difference.
func (c *client) checkMergeCommits(ctx context.Context, dir string, m forge.TestMerge) error {
	out, err := c.local(ctx, dir, "log", "--format=%H %T %P", "--merges", m.Base+".."+m.Head, "--")
	if err != nil {
		return err
	}
	if count := strings.Count(string(out), "\n"); count > maxRebased {
		return fmt.Errorf("%w: a rebase can drop %d merge commits, and this one has %d; rebase the branch and push it", forge.ErrInvalid, maxRebased, count)
	}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		commit, tree, parents := fields[0], fields[1], fields[2:]
		if len(parents) > 2 {
			return fmt.Errorf("%w: commit %.7s merges more than two branches; rebase the branch and push it", forge.ErrInvalid, commit)
		}
		plain, err := c.mergeTree(ctx, dir, parents[0], parents[1])
		if err != nil && !errors.Is(err, forge.ErrConflict) {
			return err
		}
		if plain != tree {
			return fmt.Errorf("%w: merge commit %.7s has changes of its own, which a rebase would drop; rebase the branch and push it", forge.ErrConflict, commit)
		}
	}
	return nil
}

func (c *client) mergeTree(ctx context.Context, dir, base, head string) (string, error) {
	out, err := c.local(ctx, dir, "merge-tree", "--write-tree", "--name-only", "--no-messages", base, head)
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	switch {
	case err == nil:
		return lines[0], nil
	case forge.IsCommit(lines[0]): // the tree, then the conflicting paths
		return "", fmt.Errorf("%w in %s", forge.ErrConflict, strings.Join(lines[1:min(len(lines), 11)], ", "))
	case strings.Contains(err.Error(), "unrelated histories"):
		return "", fmt.Errorf("%w: the commits have no common history", forge.ErrConflict)
	case strings.Contains(err.Error(), "usage: git merge-tree"), strings.Contains(err.Error(), "unknown rev --write-tree"):
		return "", fmt.Errorf("%w: the merge queue needs git 2.38 or later on the coordinators", forge.ErrInvalid)
	default:
		return "", err
	}
}

func commitTree(ctx context.Context, dir string, m forge.TestMerge, tree string, parents ...string) (string, error) {
	env := []string{"GIT_DIR=" + dir, "GIT_ALLOW_PROTOCOL="}
	for _, role := range []string{"AUTHOR", "COMMITTER"} {
		env = append(env, "GIT_"+role+"_NAME=Slipway", "GIT_"+role+"_EMAIL=slipway@localhost", fmt.Sprintf("GIT_%s_DATE=@%d +0000", role, m.Time.Unix()))
	}
	args := []string{"commit-tree", "-m", m.Message, tree}
	for _, parent := range parents {
		args = append(args, "-p", parent)
	}
	out, err := run(ctx, dir, env, args...)
	return strings.TrimSpace(string(out)), err
}
