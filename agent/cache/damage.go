package cache

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
)

// damaged reports whether a volume has lost its record or its data directory, as after a power
// failure. A volume that the host cannot read is not damaged: a new one would fare no better.
func damaged(dir string) bool {
	_, err := os.Lstat(dir)
	if err != nil {
		return false
	}
	_, err = readRecord(dir)
	_, garbled := errors.AsType[*json.SyntaxError](err)
	if garbled || errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return true
	}
	info, err := os.Lstat(filepath.Join(dir, "data"))
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !info.IsDir()
}

// dropDamaged deletes a damaged volume that no other attempt holds.
func (m *Manager) dropDamaged(v *volume, tell func(string)) error {
	if !damaged(v.dir) {
		return nil
	}
	m.mu.Lock()
	inUse := m.mounted(v.dir)
	m.mu.Unlock()
	if inUse {
		return errors.New("it is damaged, and another step is using it")
	}
	tell(fmt.Sprintf("warning: the cache %q was damaged on this host, and is created again", v.spec.Key))
	return m.cfg.RemoveAll(v.dir)
}

// mounted reports whether an attempt has acquired the volume, and not only asked for it. The
// caller holds mu.
func (m *Manager) mounted(dir string) bool {
	for _, volumes := range m.held {
		if slices.ContainsFunc(volumes, func(v *volume) bool { return v.dir == dir && v.mounted }) {
			return true
		}
	}
	return false
}

// checkData returns an error if no step could read or write a volume's data. Permission bits
// do not count: a container's user may keep the directory to itself.
func checkData(dir string) error {
	data := filepath.Join(dir, "data")
	f, err := os.Open(data)
	if err == nil {
		defer f.Close()
		_, err = f.Readdirnames(1)
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = unix.Access(data, unix.W_OK)
	}
	if err == nil || errors.Is(err, unix.EACCES) {
		return nil
	}
	return fmt.Errorf("cannot use %s: %w", data, err)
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
			err = errors.Join(unix.Access(dir, unix.W_OK), checkData(dir))
		}
		// The next step replaces a damaged volume, and another may be evicted just now.
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !damaged(dir) {
			return fmt.Errorf("cannot use the cache in %s: %w", dir, err)
		}
	}
	return nil
}
