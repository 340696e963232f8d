package checkout

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/dirsize"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ErrInUse means that an attempt uses the mirror or the workspace.
var ErrInUse = errors.New("an attempt uses it")

const (
	// evicted is the suffix of a directory that is being deleted, which no lookup finds.
	evicted = ".evicted"
	// usedFile, in a mirror, has the time of the mirror's last use.
	usedFile = "slipway-used"
)

// Tree is the disk usage of a mirror or a workspace.
type Tree struct {
	ID     string // for Evict
	Name   string // for display
	Mirror bool   // a complete mirror or source archive; otherwise a workspace or a partial mirror
	Bytes  int64
	Used   time.Time
	InUse  bool
}

// Trees measures the mirrors and workspaces on disk.
func (m *Manager) Trees() ([]Tree, error) {
	var out []Tree
	var errs []error
	for _, pattern := range []string{"mirrors/*/*", "work/*/*/*"} {
		found, err := filepath.Glob(filepath.Join(m.cfg.Dir, pattern))
		errs = append(errs, err)
		for _, dir := range found {
			t, err := m.tree(dir, pattern == "mirrors/*/*")
			if err != nil {
				if !errors.Is(err, fs.ErrNotExist) { // otherwise it is being deleted
					errs = append(errs, err)
				}
				continue
			}
			out = append(out, t)
		}
	}
	return out, errors.Join(errs...)
}

func (m *Manager) tree(dir string, mirror bool) (Tree, error) {
	id, err := filepath.Rel(m.cfg.Dir, dir)
	if err != nil {
		return Tree{}, err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return Tree{}, fmt.Errorf("cannot inspect %s: %w", dir, err)
	}
	half := strings.HasSuffix(id, ".new") || strings.HasSuffix(id, evicted)
	t := Tree{ID: id, Name: strings.SplitN(id, "/", 2)[1], Mirror: mirror && !half, Used: info.ModTime()}
	if info, err := os.Lstat(filepath.Join(dir, usedFile)); err == nil {
		t.Used = info.ModTime()
	}
	m.mu.Lock()
	t.InUse = m.busy(dir)
	m.mu.Unlock()
	t.Bytes, err = dirsize.Of(dir)
	return t, err
}

// busy reports whether an attempt uses the directory. A mirror under construction counts as the mirror that it will
// become. The caller holds mu.
func (m *Manager) busy(dir string) bool {
	_, taken := m.taken[dir]
	return taken || len(m.uses[strings.TrimSuffix(dir, ".new")]) > 0
}

// Evict deletes a mirror or a workspace that no attempt uses. It renames the directory first, so an attempt that
// needs it in the meantime creates a new one.
func (m *Manager) Evict(id string) error {
	if !filepath.IsLocal(id) || !strings.HasPrefix(id, "mirrors/") && !strings.HasPrefix(id, "work/") {
		return ci.Errorf(ci.Invalid, "there is no mirror and no workspace %q", id)
	}
	dir := filepath.Join(m.cfg.Dir, id)
	gone := dir
	if !strings.HasSuffix(dir, evicted) { // an interrupted deletion has the suffix already
		gone += evicted
		if err := m.cfg.RemoveAll(gone); err != nil {
			return fmt.Errorf("cannot delete %s: %w", gone, err)
		}
	}
	m.mu.Lock()
	if m.busy(dir) {
		m.mu.Unlock()
		return ErrInUse
	}
	var err error
	if gone != dir {
		err = os.Rename(dir, gone)
	}
	m.mu.Unlock()
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it is gone
	}
	if err == nil {
		err = m.cfg.RemoveAll(gone)
	}
	if err != nil {
		return fmt.Errorf("cannot delete %s: %w", dir, err)
	}
	return nil
}

// touch records the use of a mirror.
func (m *Manager) touch(mirror string) {
	name, now := filepath.Join(mirror, usedFile), time.Now()
	err := os.Chtimes(name, now, now)
	if errors.Is(err, fs.ErrNotExist) {
		err = os.WriteFile(name, nil, 0o644)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // otherwise the mirror was never created
		m.cfg.Log.Warn("cannot record the use of a git mirror; it may be evicted too early", "mirror", mirror, "error", err)
	}
}
