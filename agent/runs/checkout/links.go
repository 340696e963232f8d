package checkout

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// waiting begins the name of a workspace whose attempt waits in Link.
const waiting = ".waiting-"

// Link makes the paths of other workspaces lead to the attempt's own until Release, for a step that cannot have a
// mount namespace. It waits while another attempt uses one of them, and passes that path to onWait. It ignores paths
// that no workspace of the same tenant on this host can have. After an error, the attempt has no usable workspace.
func (m *Manager) Link(ctx context.Context, attempt ci.AttemptID, paths []string, onWait func(path string)) error {
	m.mu.Lock()
	own := m.dirs[attempt]
	m.mu.Unlock()
	paths = slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return path == own || tenantDir(path) != tenantDir(own) })
	for {
		busy, released, err := m.tryTake(attempt, own, paths)
		if err != nil {
			return fmt.Errorf("cannot move the workspace %s: %w", own, err)
		}
		if busy == "" {
			break
		}
		onWait(busy)
		select {
		case <-released:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for _, path := range paths {
		err := m.recreate(path)
		if err == nil {
			err = os.Remove(path)
		}
		if err == nil {
			err = os.Symlink(own, path)
		}
		if err != nil {
			return fmt.Errorf("cannot link %s to the workspace: %w", path, err)
		}
	}
	return nil
}

func tenantDir(workspace string) string { return filepath.Dir(filepath.Dir(workspace)) }

// tryTake reserves own and all paths for the attempt, or none. In that case it returns one that is busy, and moves
// the workspace aside: an attempt that holds no path while it waits cannot cause a deadlock.
func (m *Manager) tryTake(attempt ci.AttemptID, own string, paths []string) (busy string, released <-chan struct{}, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, path := range append([]string{own}, paths...) {
		holder, used := m.taken[path]
		if used && holder != attempt {
			err = m.move(attempt, filepath.Join(filepath.Dir(own), waiting+string(attempt)))
			return path, m.released, err
		}
	}
	for _, path := range paths {
		m.taken[path] = attempt
	}
	return "", nil, m.move(attempt, own)
}

// move renames an attempt's workspace. The caller holds mu.
func (m *Manager) move(attempt ci.AttemptID, to string) error {
	from := m.dirs[attempt]
	if from == to {
		return nil
	}
	err := os.RemoveAll(to) // only a failed release leaves anything there
	if err == nil {
		err = os.Rename(from, to)
	}
	if err != nil {
		return err
	}
	delete(m.taken, from)
	m.taken[to] = attempt
	m.dirs[attempt] = to
	m.announceRelease()
	return nil
}

// adoptLinks reserves the links to a workspace that an earlier agent has created. The caller holds mu.
func (m *Manager) adoptLinks(attempt ci.AttemptID, workspace string) {
	paths, _ := filepath.Glob(filepath.Join(tenantDir(workspace), "*", "*")) // as in Sweep, which reports a bad pattern
	for _, path := range paths {
		target, err := os.Readlink(path)
		if err == nil && target == workspace {
			m.taken[path] = attempt
		}
	}
}

// releaseLinks removes the attempt's links, and wakes the attempts that wait in Link. The caller holds mu.
func (m *Manager) releaseLinks(attempt ci.AttemptID) {
	for path, holder := range m.taken {
		if holder == attempt {
			_ = os.Remove(path) // the next user of the path, or Reclaim, tries again
			delete(m.taken, path)
		}
	}
	m.announceRelease()
}

func (m *Manager) announceRelease() {
	close(m.released)
	m.released = make(chan struct{})
}
