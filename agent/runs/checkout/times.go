package checkout

import (
	"context"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/agent/runs/filetimes"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Date gives each of an attempt's files a new time of its own. Call it after the attempt has got its caches, for
// which it may have waited: make, ninja and cargo reuse any output that is newer than its sources, which must not
// apply to another commit's.
func (m *Manager) Date(ctx context.Context, attempt ci.AttemptID) error {
	m.mu.Lock()
	dir := m.dirs[attempt]
	m.mu.Unlock()
	size, err := filetimes.Renew(dir)
	if err != nil {
		return err
	}
	return m.RefreshIndex(ctx, attempt, size)
}

func (m *Manager) setContentTimes(ctx context.Context, req Request, target string) error {
	size, err := filetimes.Apply(ctx, target, req.ContentTimes)
	if err != nil || size == 0 {
		return err
	}
	return m.RefreshIndex(ctx, req.Attempt, size)
}

// checkedOut is a work tree, with its git configuration as the checkout left it.
type checkedOut struct{ dir, config string }

// configOf returns the hash of a work tree's configuration, or "" if git would read another file.
func configOf(dir string) string {
	_, err := os.Lstat(filepath.Join(dir, ".git", "commondir"))
	if err == nil {
		return ""
	}
	f, err := os.OpenInRoot(dir, ".git/config")
	if err != nil {
		return ""
	}
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	if err != nil {
		return ""
	}
	return string(sum.Sum(nil))
}

// RefreshIndex tells git that files of this total size are unchanged. It does nothing if the step's inputs
// have replaced the configuration, whose filters would run on the host.
func (m *Manager) RefreshIndex(ctx context.Context, attempt ci.AttemptID, size int64) error {
	m.mu.Lock()
	tree := m.trees[attempt]
	m.mu.Unlock()
	if tree.config == "" || size > maxRefreshedBytes || configOf(tree.dir) != tree.config {
		return nil
	}
	return m.git(ctx, tree.dir, "--git-dir=.git", "update-index", "-q", "--refresh")
}

// maxRefreshedBytes is the size of the largest work tree whose index is refreshed after its times have changed, which
// reads all files. In a larger one, the first `git status` does that.
const maxRefreshedBytes = 256 << 20
