// Package layerstore is the storage driver of private engines before Docker 27.
//
// In a user namespace, their overlay2 driver exports a layer by comparing the sizes and times of
// its files with those of its parent, and so omits a file that was replaced by a similar one. This
// driver exports the overlay's upper directory, as overlay2 does on a host. It runs inside the
// engine, with no more privileges than dockerd.
package layerstore

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/moby/locker"
	"golang.org/x/sys/unix"
)

// The entries of a layer's directory.
const (
	diffDir   = "diff"   // the layer's own files and whiteouts
	workDir   = "work"   // used by overlayfs
	mergedDir = "merged" // the mount point
	lowerFile = "lower"  // the lowerdir option, relative to the store; empty for a base layer
)

// store keeps one directory for each layer. It is safe for concurrent use.
type store struct {
	home  string
	locks locker.Locker // by layer; held while it is mounted, unmounted or removed

	mu    sync.Mutex
	users map[string]int // of each mounted layer
}

// dirName is short, because the 127 lower layers that Docker allows must fit into 4,096 bytes of mount options.
func dirName(id string) string {
	sum := sha256.Sum256([]byte(id))
	return fmt.Sprintf("%x", sum[:12])
}

func (s *store) path(id, entry string) string { return filepath.Join(s.home, dirName(id), entry) }

func (s *store) exists(id string) bool {
	_, err := os.Stat(s.path(id, lowerFile))
	return err == nil
}

func (s *store) lower(id string) (string, error) {
	text, err := os.ReadFile(s.path(id, lowerFile))
	if err != nil {
		return "", fmt.Errorf("cannot open layer %s: %w", id, err)
	}
	return string(text), nil
}

// lowerAbove returns the lowerdir option of a layer with this parent, which may be "".
func (s *store) lowerAbove(parent string) (string, error) {
	if parent == "" {
		return "", nil
	}
	below, err := s.lower(parent)
	if err != nil {
		return "", err
	}
	return strings.TrimSuffix(filepath.Join(dirName(parent), diffDir)+":"+below, ":"), nil
}

func (s *store) create(id, parent string) error {
	lower, err := s.lowerAbove(parent)
	if err != nil {
		return err
	}
	err = os.Mkdir(s.path(id, ""), 0o710)
	if err != nil {
		return err
	}
	err = errors.Join(
		os.Mkdir(s.path(id, diffDir), 0o755),
		os.Mkdir(s.path(id, workDir), 0o700),
		os.WriteFile(s.path(id, lowerFile), []byte(lower), 0o600))
	if err != nil {
		return errors.Join(err, s.remove(id))
	}
	return nil
}

// remove deletes a layer, even a mounted one. A missing layer is no error.
func (s *store) remove(id string) error {
	defer s.lock(id)()
	err := s.unmount(id)
	if err != nil {
		return err
	}
	return os.RemoveAll(s.path(id, ""))
}

// acquire returns a writable directory with the files of a layer and its ancestors. It is valid until release.
func (s *store) acquire(id string) (string, error) {
	defer s.lock(id)()
	lower, err := s.lower(id)
	if err != nil {
		return "", err
	}
	if lower == "" {
		return s.path(id, diffDir), nil
	}
	if s.addUsers(id, 1) == 1 {
		err = s.mount(id, lower)
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("cannot mount layer %s: %w", id, err), s.unmount(id))
	}
	return s.path(id, mergedDir), nil
}

func (s *store) release(id string) error {
	defer s.lock(id)()
	if s.addUsers(id, -1) > 0 {
		return nil
	}
	return s.unmount(id)
}

func (s *store) lock(id string) (unlock func()) {
	s.locks.Lock(id)
	return func() { _ = s.locks.Unlock(id) } // it fails only for a lock that is not held
}

// addUsers returns the new number of a layer's users.
func (s *store) addUsers(id string, delta int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users[id] += delta
	return s.users[id]
}

func (s *store) mount(id, lower string) error {
	// userxattr also turns off redirect_dir and metacopy, with which the upper directory would lack file contents.
	options := fmt.Sprintf("userxattr,index=off,upperdir=%s,workdir=%s,lowerdir=%s", s.path(id, diffDir), s.path(id, workDir), lower)
	if len(options) >= os.Getpagesize() {
		return errors.New("the image has too many layers; combine instructions, or use a multi-stage build")
	}
	err := os.MkdirAll(s.path(id, mergedDir), 0o700)
	if err != nil {
		return err
	}
	return inDirectory(s.home, func() error {
		return unix.Mount("overlay", s.path(id, mergedDir), "overlay", 0, options)
	})
}

// unmount does nothing for a layer that is not mounted.
func (s *store) unmount(id string) error {
	s.mu.Lock()
	delete(s.users, id)
	s.mu.Unlock()
	merged := s.path(id, mergedDir)
	_ = unix.Unmount(merged, unix.MNT_DETACH) // if it stays mounted, the next line fails
	err := os.Remove(merged)                  // this also detaches copies in other mount namespaces
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
