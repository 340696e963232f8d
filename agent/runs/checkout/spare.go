package checkout

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A spare has the sources that a step has not changed. The checkout of one of its dependents starts with them, and git writes
// only the rest. The repository is always new, and a spare never reaches another run. It is unused disk space until a
// dependent takes it, so Reclaim and Evict may delete it.

const (
	sparePrefix   = ".spare-"
	spareLifetime = 30 * time.Second
	maxSpares     = 8
	// waitPerSource is about the time in which git writes a file. A dependent waits no longer for a spare than it could save.
	waitPerSource = 50 * time.Microsecond
)

type spare struct {
	sources *workspacefiles.Unchanged
	of      revision
	index   savedIndex
	dir     string        // empty until the attempt is released
	filled  chan struct{} // closed when dir has the sources
}

// revision is what a spare and its taker must have in common.
type revision struct {
	run    ci.RunID
	commit string
}

func revisionOf(req Request) revision { return revision{req.Run, req.Source.SHA} }

// savedIndex is a copy of an index that only the agent has written.
type savedIndex struct {
	data []byte
	file fs.FileInfo
	// refreshed means that it has the times with which the step got the files.
	refreshed bool
}

func indexPath(tree string) string { return filepath.Join(tree, ".git", "index") }

// saveIndex returns the zero value if it cannot read the index.
func saveIndex(tree string) savedIndex {
	file, statErr := os.Lstat(indexPath(tree))
	data, readErr := os.ReadFile(indexPath(tree))
	if statErr != nil || readErr != nil {
		return savedIndex{}
	}
	return savedIndex{data: data, file: file}
}

// isIn reports whether a work tree still has this index, and not that of an earlier step.
func (s savedIndex) isIn(tree string) bool {
	file, err := os.Lstat(indexPath(tree))
	return s.file != nil && err == nil && os.SameFile(file, s.file) && file.ModTime().Equal(s.file.ModTime())
}

// mayLeaveSpare reports whether `git checkout` has written all files of a continued workspace. The files of submodules and of
// Git LFS come with further contents of the repository.
func mayLeaveSpare(req Request, config string) bool {
	return req.Start != nil && !req.Checkout.Submodules && !strings.Contains(config, `[filter "lfs"]`)
}

// Offer makes Release keep an attempt's unchanged sources for a short time, for a dependent on this host.
func (m *Manager) Offer(attempt ci.AttemptID, sources *workspacefiles.Unchanged) {
	m.mu.Lock()
	defer m.mu.Unlock()
	tree := m.trees[attempt]
	if tree.index.data != nil && m.spares[attempt] == nil && len(m.spares) < maxSpares {
		m.spares[attempt] = &spare{sources: sources, of: tree.revision, index: tree.index, filled: make(chan struct{})}
	}
}

// fillSpare moves the sources that an attempt has offered out of its workspace, if it still owns that.
func (m *Manager) fillSpare(attempt ci.AttemptID, workspace string, own bool) {
	m.mu.Lock()
	s := m.spares[attempt]
	due := s != nil && s.dir == ""
	if due {
		s.dir = filepath.Join(filepath.Dir(workspace), sparePrefix+string(attempt))
	}
	m.mu.Unlock()
	if !due {
		return
	}
	if own {
		s.sources.Move(workspace, s.dir)
	}
	close(s.filled)
	time.AfterFunc(spareLifetime, func() { m.dropSpare(attempt) })
}

// dropSpare deletes a filled spare, unless a dependent has taken it.
func (m *Manager) dropSpare(attempt ci.AttemptID) {
	m.mu.Lock()
	s := m.spares[attempt]
	delete(m.spares, attempt)
	m.mu.Unlock()
	if s != nil {
		_ = os.RemoveAll(s.dir) // Reclaim tries again
	}
}

// takeSpare gives a new repository the files and the index of an ancestor's spare, and reports whether there was one.
func (m *Manager) takeSpare(ctx context.Context, req Request, target string) (bool, error) {
	s := m.claimSpare(ctx, req)
	if s == nil {
		return false, nil
	}
	defer func() {
		_ = os.RemoveAll(s.dir) // Reclaim tries again
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.taken, s.dir)
	}()
	entries, _ := os.ReadDir(s.dir) // it is missing if it has been evicted, or if every source has changed
	if len(entries) == 0 {
		return false, nil
	}
	for _, entry := range entries {
		_ = os.Rename(filepath.Join(s.dir, entry.Name()), filepath.Join(target, entry.Name())) // git writes what is missing
	}
	req.Start.Reuse(s.sources)
	err := os.WriteFile(indexPath(target), s.index.data, 0o666)
	if err == nil && !s.index.refreshed { // git would otherwise rewrite each file that has another time
		err = m.git(ctx, target, "update-index", "-q", "--refresh")
	}
	return true, err
}

// claimSpare reserves the filled spare of an ancestor, or returns nil. A dependent can start before its ancestor is released.
func (m *Manager) claimSpare(ctx context.Context, req Request) *spare {
	ancestor, s := m.findSpare(req)
	if s == nil {
		return nil
	}
	select {
	case <-s.filled:
	case <-time.After(time.Duration(s.sources.Len()) * waitPerSource):
	case <-ctx.Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !s.isFilled() || m.spares[ancestor] != s {
		return nil
	}
	delete(m.spares, ancestor)
	m.taken[s.dir] = req.Attempt
	return s
}

// findSpare prefers a filled one.
func (m *Manager) findSpare(req Request) (ancestor ci.AttemptID, found *spare) {
	if req.Start == nil {
		return "", nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for attempt, s := range m.spares {
		fits := s.of == revisionOf(req) && req.Start.Follows(attempt)
		if fits && (found == nil || s.isFilled()) {
			ancestor, found = attempt, s
		}
	}
	return ancestor, found
}

func (s *spare) isFilled() bool {
	select {
	case <-s.filled:
		return true
	default:
		return false
	}
}
