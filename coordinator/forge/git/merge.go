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

	"github.com/slipway-ci/slipway/coordinator/forge"
	"github.com/slipway-ci/slipway/coordinator/forge/internal/check"
)

var _ forge.TestMerger = (*client)(nil)

// TestMerge implements forge.TestMerger. It needs the history of both commits, so it
// has a cache of its own. That cache is shared by all credentials for the URL, because
// an App's token changes with each call; no method reads files from it.
func (c *client) TestMerge(ctx context.Context, repo string, m forge.TestMerge) (string, error) {
	a, err := c.address(repo)
	if err = errors.Join(err, check.Commits(m.Base, m.Head)); err != nil {
		return "", err
	}
	if !strings.HasPrefix(m.Ref, "refs/slipway/") || !forge.IsRef(forge.BranchPrefix+m.Ref) {
		return "", fmt.Errorf("%w: %q is not a ref below refs/slipway/", forge.ErrInvalid, m.Ref)
	}
	dir := filepath.Join(c.cfg.CacheDir, fmt.Sprintf("merge-%.16x-%d%s", sha256.Sum256([]byte(repo)), len(m.Head), cacheSuffix))
	unlock, err := lockCache(ctx, dir)
	if err != nil {
		return "", err
	}
	defer unlock()
	if err := c.initCache(ctx, dir, m.Head); err != nil {
		return "", err
	}
	_ = os.Chtimes(dir, time.Now(), time.Now()) // for sweep
	if err := c.fetchInto(ctx, a, dir, "--", repo, "+"+m.Base+":refs/merge/base", "+"+m.Head+":refs/merge/head"); err != nil {
		return "", err
	}
	missing, err := c.local(ctx, dir, "rev-list", "--max-count=1", m.Base, "^"+m.Head)
	if err != nil {
		return "", err
	}
	if len(missing) == 0 {
		return m.Head, nil
	}
	commit, err := c.commitMerge(ctx, dir, m)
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

func (c *client) commitMerge(ctx context.Context, dir string, m forge.TestMerge) (string, error) {
	out, err := c.local(ctx, dir, "merge-tree", "--write-tree", "--name-only", "--no-messages", m.Base, m.Head)
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	switch {
	case err == nil:
	case forge.IsCommit(lines[0]): // the tree, then the conflicting paths
		return "", fmt.Errorf("%w in %s", forge.ErrConflict, strings.Join(lines[1:min(len(lines), 11)], ", "))
	case strings.Contains(err.Error(), "unrelated histories"):
		return "", fmt.Errorf("%w: the commits have no common history", forge.ErrConflict)
	case strings.Contains(err.Error(), "usage: git merge-tree"), strings.Contains(err.Error(), "unknown rev --write-tree"):
		return "", fmt.Errorf("%w: the merge queue needs git 2.38 or later on the coordinators", forge.ErrInvalid)
	default:
		return "", err
	}
	env := []string{"GIT_DIR=" + dir, "GIT_ALLOW_PROTOCOL="}
	for _, role := range []string{"AUTHOR", "COMMITTER"} {
		env = append(env, "GIT_"+role+"_NAME=Slipway", "GIT_"+role+"_EMAIL=slipway@localhost", fmt.Sprintf("GIT_%s_DATE=@%d +0000", role, m.Time.Unix()))
	}
	out, err = run(ctx, dir, env, "commit-tree", "-p", m.Base, "-p", m.Head, "-m", m.Message, lines[0])
	return strings.TrimSpace(string(out)), err
}
