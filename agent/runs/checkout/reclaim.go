package checkout

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// swept is the prefix of a workspace that is about to be deleted.
const swept = ".swept-"

// Reclaim releases the workspaces of attempts that are no longer live, and deletes unused ones. It can run
// concurrently with all other methods.
func (m *Manager) Reclaim(live func(ci.AttemptID) bool) error {
	m.mu.Lock()
	holders := make([]ci.AttemptID, 0, len(m.dirs))
	for id := range m.dirs {
		holders = append(holders, id)
	}
	m.mu.Unlock()
	var errs []error
	for _, id := range holders {
		if !live(id) {
			errs = append(errs, m.Release(id))
		}
	}
	found, err := filepath.Glob(filepath.Join(m.cfg.Dir, "work", "*", "*", "*"))
	errs = append(errs, err)
	for _, dir := range found {
		gone, err := m.moveAside(dir)
		if err == nil && gone != "" {
			err = m.cfg.RemoveAll(gone)
		}
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("cannot reclaim workspaces: %w", err)
	}
	return nil
}

// moveAside renames an unused workspace, so that a concurrent Lease does not get a directory that is being deleted.
func (m *Manager) moveAside(dir string) (string, error) {
	base := filepath.Base(dir)
	if strings.HasPrefix(base, swept) {
		return dir, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, used := m.taken[dir]; used {
		return "", nil
	}
	gone := filepath.Join(filepath.Dir(dir), swept+base)
	err := os.Rename(dir, gone)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return gone, err
}
