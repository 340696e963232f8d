package checkout

import (
	"context"

	"github.com/slipway-ci/slipway/agent/runs/filetimes"
	"github.com/slipway-ci/slipway/agent/runs/scratchgit"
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

// checkedOut is a work tree, with the git configuration that the agent has written. That of an upload is not trusted.
type checkedOut struct {
	dir, config string
	// These are set if the attempt may leave a spare.
	revision revision
	index    savedIndex
}

// noteTree records the work tree whose index RefreshIndex updates.
func (m *Manager) noteTree(attempt ci.AttemptID, tree checkedOut) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.trees[attempt] = tree
}

// RefreshIndex tells git that files of this total size are unchanged. Commands such as `git diff-index` would otherwise report them.
// It returns only the error of ctx, because an upload needs neither a repository nor git.
func (m *Manager) RefreshIndex(ctx context.Context, attempt ci.AttemptID, size int64) error {
	m.mu.Lock()
	tree, known := m.trees[attempt]
	m.mu.Unlock()
	if !known || size > maxRefreshedBytes {
		return nil
	}
	ownIndex := tree.index.isIn(tree.dir)
	err := scratchgit.RefreshIndex(ctx, tree.dir, tree.config, "")
	if err != nil {
		m.cfg.Log.Debug("cannot refresh the index", "directory", tree.dir, "error", err)
	} else if ownIndex {
		tree.index = saveIndex(tree.dir)
		tree.index.refreshed = true
		m.noteTree(attempt, tree)
	}
	return ctx.Err()
}

// maxRefreshedBytes is the size of the largest work tree whose index is refreshed after its times have changed, which
// reads all files. In a larger one, the first `git status` does that.
const maxRefreshedBytes = 256 << 20
