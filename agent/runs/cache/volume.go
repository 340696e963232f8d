package cache

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The names in a volume's directory. Further working copies are data-2, data-3 and so on.
const (
	recordName = "record.json"
	storeName  = "versions"
	firstCopy  = "data"
)

// handle is an open volume. Until close, the volume is not evicted, and keeps what the handle has claimed.
type handle struct {
	m   *Manager
	dir string

	// These are guarded by Manager.mu.
	pinned  []string // versions
	claimed string   // a working copy
	adding  bool     // it is writing a version
}

func (m *Manager) open(dir string) *handle {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.openLocked(dir)
}

func (m *Manager) openLocked(dir string) *handle {
	h := &handle{m: m, dir: dir}
	m.handles[dir] = append(m.handles[dir], h)
	return h
}

func (h *handle) close() {
	m := h.m
	m.mu.Lock()
	defer m.mu.Unlock()
	m.handles[h.dir] = slices.DeleteFunc(m.handles[h.dir], func(other *handle) bool { return other == h })
	if len(m.handles[h.dir]) == 0 {
		delete(m.handles, h.dir)
	}
}

func (h *handle) path(name string) string { return filepath.Join(h.dir, name) }

func (h *handle) store() versionstore.Store { return versionstore.Store{Dir: h.path(storeName)} }

// read returns the record, and pins its newest and its shared version, and the versions with the given IDs.
func (h *handle) read(ids ...string) (record, error) {
	h.m.mu.Lock()
	defer h.m.mu.Unlock()
	rec, err := readRecord(h.dir)
	h.pinned = slices.Concat(h.pinned, ids, []string{rec.Newest, rec.Shared.Version})
	return rec, err
}

// update changes the record. change runs under Manager.mu.
func (h *handle) update(change func(*record)) error {
	h.m.mu.Lock()
	defer h.m.mu.Unlock()
	rec, err := readRecord(h.dir)
	if err != nil {
		return err
	}
	change(&rec)
	return writeRecord(h.dir, rec)
}

// write runs an operation that adds a version to the store, and pins that version.
func (h *handle) write(operation func() (id string, err error)) error {
	h.m.mu.Lock()
	h.adding = true
	h.m.mu.Unlock()
	id, err := operation()
	h.m.mu.Lock()
	defer h.m.mu.Unlock()
	h.adding = false
	h.pinned = append(h.pinned, id)
	return err
}

// add is like write, and lists the version in the record.
func (h *handle) add(operation func() (version, error)) (id string, err error) {
	var added version
	err = h.write(func() (string, error) {
		added, err = operation()
		return added.ID, err
	})
	if err != nil {
		return "", err
	}
	return added.ID, h.update(func(r *record) {
		if !r.has(added.ID) {
			r.Versions[added.ID] = added
		}
	})
}

// dropIfDamaged deletes all versions after versionstore.ErrDamaged, because they share their contents.
func (h *handle) dropIfDamaged(cause error) (dropped bool) {
	if !errors.Is(cause, versionstore.ErrDamaged) {
		return false
	}
	h.m.cfg.Log.Warn("deleting the damaged versions of a cache", "directory", h.dir, "error", cause)
	var removal error
	err := h.update(func(r *record) {
		r.reset()
		clear(r.Versions)
		removal = os.RemoveAll(h.path(storeName))
	})
	return err == nil && removal == nil
}

// isClaimed reports whether a working copy is in use. The caller holds mu.
func (m *Manager) isClaimed(dir, name string) bool {
	return slices.ContainsFunc(m.handles[dir], func(h *handle) bool { return h.claimed == name })
}

// claim returns the path of the handle's working copy. It prefers an existing one, which is cheaper to reset.
// It takes the shared copy only if that is idle, and has nothing that the newest version lacks.
func (h *handle) claim() (string, error) {
	err := h.update(func(r *record) {
		names := copiesIn(h.dir)
		for n := 1; h.claimed == ""; n++ {
			names = append(names, copyName(n))
			name := names[n-1]
			uncommitted := r.Shared.Version != r.Newest || r.Newest == ""
			reserved := name == r.Shared.Name && uncommitted
			if !reserved && !h.m.isClaimed(h.dir, name) {
				h.claimed = name
				r.retire(name)
			}
		}
	})
	return h.path(h.claimed), err
}

func copyName(n int) string {
	if n == 1 {
		return firstCopy
	}
	return firstCopy + "-" + strconv.Itoa(n)
}

func copiesIn(dir string) (names []string) {
	entries, _ := os.ReadDir(dir) // an unreadable volume has none
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), firstCopy) {
			names = append(names, e.Name())
		}
	}
	return names
}

func readRecord(dir string) (record, error) {
	var stored releasedRecord
	raw, err := os.ReadFile(filepath.Join(dir, recordName))
	if err == nil {
		err = json.Unmarshal(raw, &stored)
	}
	if err != nil {
		return record{}, fmt.Errorf("cannot read a cache's record: %w", err)
	}
	return stored.upgraded(), nil
}

func writeRecord(dir string, rec record) error {
	raw, err := json.Marshal(rec)
	if err == nil {
		err = atomicfile.WriteUnsynced(filepath.Join(dir, recordName), raw, 0o600)
	}
	if err != nil {
		return fmt.Errorf("cannot write a cache's record: %w", err)
	}
	return nil
}

// lacksRecord reports whether an error of readRecord means that the record is missing or garbled, as after
// a power failure. If the host cannot read a volume, a new one would fare no better.
func lacksRecord(err error) bool {
	_, garbled := errors.AsType[*json.SyntaxError](err)
	return garbled || errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR)
}

// found is a volume on disk.
type found struct {
	record
	dir string
}

// volumes lists what is on disk, the least recently used first.
func (m *Manager) volumes() (all []found) {
	entries, _ := os.ReadDir(m.cfg.Dir) // Check reports an unreadable directory
	for _, e := range entries {
		dir := filepath.Join(m.cfg.Dir, e.Name())
		rec, err := readRecord(dir)
		if err == nil && !isLeftover(e.Name()) {
			all = append(all, found{rec, dir})
		}
	}
	slices.SortFunc(all, func(a, b found) int { return a.Used.Compare(b.Used) })
	return all
}

// checkCopy returns an error if no step could read or write a working copy. Permission bits
// do not count: a container's user may keep the directory to itself.
func checkCopy(path string) error {
	_, err := os.ReadDir(path)
	if err == nil {
		err = unix.Access(path, unix.W_OK)
	}
	if err == nil || errors.Is(err, unix.EACCES) {
		return nil
	}
	return fmt.Errorf("cannot use %s: %w", path, err)
}

// Check tests that the volumes in the scopes of a request's caches can be read and written. It
// ignores the keys, which may depend on a workspace, and changes nothing.
func (m *Manager) Check(req Request) error {
	entries, err := os.ReadDir(m.cfg.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, entry := range entries {
		dir := filepath.Join(m.cfg.Dir, entry.Name())
		rec, err := readRecord(dir)
		inScope := func(spec ci.CacheSpec) bool { return rec.Tenant == req.Tenant && rec.Scope == scopeOf(req, spec) }
		if err == nil && slices.ContainsFunc(req.Caches, inScope) {
			err = unix.Access(dir, unix.W_OK)
			for _, name := range copiesIn(dir) {
				err = errors.Join(err, checkCopy(filepath.Join(dir, name)))
			}
		}
		// The next step replaces a damaged volume, and another may be evicted just now.
		if err != nil && !lacksRecord(err) {
			return fmt.Errorf("cannot use the cache in %s: %w", dir, err)
		}
	}
	return nil
}
