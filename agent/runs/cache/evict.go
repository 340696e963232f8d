package cache

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/base/dirsize"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// ErrInUse means that an attempt or an upload is using the volume.
var ErrInUse = errors.New("an attempt uses the cache")

// evicted ends the name of a directory that is being deleted.
const evicted = ".evicted"

// isLeftover reports whether a name in the manager's directory is no volume.
func isLeftover(name string) bool { return filepath.Ext(name) != "" }

// Volume is the disk usage of a key.
type Volume struct {
	ID     string // for Evict
	Tenant ci.TenantID
	Key    string
	Bytes  int64
	Used   time.Time
	InUse  bool
	// IdleBytes is the part of Bytes that Trim frees.
	IdleBytes int64
	// Held means that an unfinished run may need one of its versions.
	Held bool
}

// Volumes measures what is on disk.
func (m *Manager) Volumes() ([]Volume, error) {
	var out []Volume
	var errs []error
	for _, v := range m.volumes() {
		measured := Volume{ID: filepath.Base(v.dir), Tenant: v.Tenant, Key: v.Key, Used: v.Used, InUse: m.inUse(v.dir)}
		measured.Held = slices.ContainsFunc(v.Holds, func(h hold) bool { return h.Need == caches.Pending })
		m.mu.Lock()
		idle := m.idleCopies(v)
		m.mu.Unlock()
		for _, name := range append(copiesIn(v.dir), storeName) {
			bytes, err := dirsize.Of(filepath.Join(v.dir, name))
			if err != nil {
				errs = append(errs, fmt.Errorf("cannot measure the cache %q: %w", v.Key, err))
			}
			measured.Bytes += bytes
			if slices.Contains(idle, name) {
				measured.IdleBytes += bytes
			}
		}
		out = append(out, measured)
	}
	return out, errors.Join(errs...)
}

// inUse reports whether an attempt has asked for a volume.
func (m *Manager) inUse(dir string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, uses := range m.uses {
		if slices.ContainsFunc(uses, func(u *use) bool { return u.dir == dir }) {
			return true
		}
	}
	return false
}

// idleCopies returns the working copies that a version can replace. The caller holds mu.
func (m *Manager) idleCopies(v found) []string {
	return slices.DeleteFunc(copiesIn(v.dir), func(name string) bool {
		irreplaceable := name == v.Shared.Name && v.Newest == ""
		return irreplaceable || m.isClaimed(v.dir, name)
	})
}

// Evict deletes a volume that is not in use. An attempt that wants its key meanwhile begins a new one.
func (m *Manager) Evict(id string) error {
	return m.discard(id, func(dir string) ([]string, error) {
		if len(m.handles[dir]) > 0 {
			return nil, ErrInUse
		}
		return []string{dir}, nil
	})
}

// Trim deletes the idle working copies of a volume, and keeps its versions.
func (m *Manager) Trim(id string) error {
	return m.discard(id, func(dir string) (paths []string, _ error) {
		rec, err := readRecord(dir)
		if err != nil {
			return nil, err
		}
		for _, name := range m.idleCopies(found{rec, dir}) {
			rec.retire(name)
			paths = append(paths, filepath.Join(dir, name), filepath.Join(dir, name+versionstore.IndexSuffix))
		}
		_ = writeRecord(dir, rec) // on a full disk, the next step finds that the shared copy is missing
		return paths, nil
	})
}

// discard deletes the paths that choose returns for a volume. They become unreachable under mu, as choose runs.
func (m *Manager) discard(id string, choose func(dir string) ([]string, error)) error {
	if id != filepath.Base(id) || isLeftover(id) {
		return ci.Errorf(ci.Invalid, "there is no cache volume %q", id)
	}
	m.mu.Lock()
	paths, err := choose(filepath.Join(m.cfg.Dir, id))
	errs := []error{err}
	for i, path := range paths {
		paths[i] = filepath.Join(m.cfg.Dir, rand.Text()+evicted)
		errs = append(errs, os.Rename(path, paths[i]))
	}
	m.mu.Unlock()
	for _, path := range paths {
		errs = append(errs, m.cfg.RemoveAll(path))
	}
	return errors.Join(slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, fs.ErrNotExist) })...)
}

// tidy deletes a volume that is worthless or has been removed, and otherwise the versions that nothing needs.
func (m *Manager) tidy(dir string) {
	leave, ok := m.gates.try(dir + " tidy")
	defer leave()
	var garbage versionstore.Garbage
	err := m.discard(filepath.Base(dir), func(string) ([]string, error) {
		rec, err := readRecord(dir)
		if err != nil && !lacksRecord(err) {
			return nil, err
		}
		useless := rec.worthless() || rec.outdatedBy(m.removals[rec.Tenant])
		if useless && len(m.handles[dir]) == 0 {
			return []string{dir}, nil
		}
		if ok && err == nil {
			garbage, err = m.prune(found{rec, dir})
		}
		return nil, err
	})
	err = errors.Join(err, garbage.Collect())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.cfg.Log.Warn("cannot delete unused parts of a cache", "directory", dir, "error", err)
	}
}

// prune leaves the work to a handle that is adding a version, whose use ends with tidy. The caller holds mu.
func (m *Manager) prune(v found) (versionstore.Garbage, error) {
	var pinned []string
	for _, h := range m.handles[v.dir] {
		if h.adding {
			return versionstore.Garbage{}, nil
		}
		pinned = append(pinned, h.pinned...)
	}
	keep := func(id string) bool { return v.needs(id) || slices.Contains(pinned, id) }
	before := len(v.Versions)
	maps.DeleteFunc(v.Versions, func(id string, _ version) bool { return !keep(id) })
	if len(v.Versions) < before {
		err := writeRecord(v.dir, v.record)
		if err != nil {
			return versionstore.Garbage{}, err
		}
	}
	return versionstore.Store{Dir: filepath.Join(v.dir, storeName)}.Prune(keep)
}

// Sweep deletes what an earlier agent process has left incomplete. Call it after Adopt.
func (m *Manager) Sweep() error {
	entries, err := os.ReadDir(m.cfg.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot clean up incomplete caches: %w", err)
	}
	var errs []error
	for _, e := range entries {
		dir := filepath.Join(m.cfg.Dir, e.Name())
		if isLeftover(e.Name()) {
			errs = append(errs, m.cfg.RemoveAll(dir))
		} else {
			m.tidy(dir)
		}
	}
	return errors.Join(errs...)
}

// Reclaim releases the caches of attempts that are not live any more, and returns the number of those attempts.
// It also finishes interrupted evictions.
func (m *Manager) Reclaim(live func(ci.AttemptID) bool) int {
	m.mu.Lock()
	attempts := slices.Collect(maps.Keys(m.uses))
	m.mu.Unlock()
	attempts = slices.DeleteFunc(attempts, live)
	for _, id := range attempts {
		m.mark(id, caches.Killed)
		m.Release(id, false)
	}
	entries, _ := os.ReadDir(m.cfg.Dir) // the next call tries again
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), evicted) {
			continue
		}
		err := m.cfg.RemoveAll(filepath.Join(m.cfg.Dir, e.Name()))
		if err != nil {
			m.cfg.Log.Debug("cannot finish deleting a cache; will retry", "directory", e.Name(), "error", err)
		}
	}
	return len(attempts)
}
