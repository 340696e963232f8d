// Package inputcopies keeps the artifacts that a host has uploaded or downloaded, so that its steps get them as
// inputs without the bucket.
//
// Copies are grouped by the attempt that produced them. A step therefore reaches only those of the attempts that its
// assignment names, which it could download anyway. A copy may be missing or damaged: readers verify its checksum.
package inputcopies

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/base/dirsize"
)

const (
	// DirName is the name of the copies' directory in the agent's.
	DirName = "inputs"
	// maxIdle is how long the copies of an attempt stay after their last use.
	maxIdle = 6 * time.Hour
	// A file is copied only if the disk has minFree and freeFactor times its size, so that no copy fills it.
	minFree    = 256 << 20
	freeFactor = 4
)

// Host has the copies of one agent. It is safe for concurrent use. A nil Host keeps nothing.
type Host struct {
	dir string

	mu   sync.Mutex
	busy map[string]chan struct{} // by path; closed when the lock is released
}

// New returns the copies in a directory, which need not exist.
func New(dir string) *Host { return &Host{dir: dir, busy: map[string]chan struct{}{}} }

// Set has the copies of one attempt's artifacts, by their SHA-256. A nil Set keeps nothing.
type Set struct {
	host *Host
	dir  string
}

// Create returns the set of the attempt with a LOG_PATH, or nil if it cannot be created.
func (h *Host) Create(logPath string) *Set {
	if h != nil {
		_ = os.MkdirAll(h.dirOf(logPath), 0o700) // Find sees the result
	}
	return h.Find(logPath)
}

// Find returns the set of the attempt with a LOG_PATH and marks it as used, or returns nil if there is none.
func (h *Host) Find(logPath string) *Set {
	if h == nil {
		return nil
	}
	s := &Set{h, h.dirOf(logPath)}
	if os.Chtimes(s.dir, time.Time{}, time.Now()) != nil {
		return nil
	}
	return s
}

func (h *Host) dirOf(logPath string) string {
	sum := sha256.Sum256([]byte(logPath))
	return filepath.Join(h.dir, hex.EncodeToString(sum[:]))
}

// path returns "" for a nil set and for an invalid checksum, which an Actions job can claim.
func (s *Set) path(sum string) string {
	_, err := hex.DecodeString(sum)
	if s == nil || err != nil || len(sum) != 2*sha256.Size {
		return ""
	}
	return s.dir + "/" + sum
}

// Open returns a copy.
func (s *Set) Open(sum string) (*os.File, error) { return os.Open(s.path(sum)) }

// Lock waits until no other step is downloading a file, and keeps them from starting to.
func (s *Set) Lock(ctx context.Context, sum string) (unlock func(), _ error) {
	path := s.path(sum)
	if path == "" {
		return func() {}, nil
	}
	h, released := s.host, make(chan struct{})
	for {
		h.mu.Lock()
		other := h.busy[path]
		if other == nil {
			h.busy[path] = released
		}
		h.mu.Unlock()
		if other == nil {
			return sync.OnceFunc(func() {
				h.mu.Lock()
				defer h.mu.Unlock()
				delete(h.busy, path)
				close(released)
			}), nil
		}
		select {
		case <-other:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Writer receives a new copy. Its failures only lose the copy.
type Writer struct {
	set  *Set
	file *os.File // nil once the copy is kept or lost
}

// NewWriter starts the copy of a file with a size. The caller must call Discard, also after Keep.
func (s *Set) NewWriter(size int64) *Writer {
	w := &Writer{set: s}
	var disk syscall.Statfs_t
	if s == nil || syscall.Statfs(s.dir, &disk) != nil {
		return w
	}
	free := int64(disk.Bavail) * int64(disk.Bsize) //nolint:unconvert // the type depends on the platform
	if (free-minFree)/freeFactor > size {
		w.file, _ = os.CreateTemp(s.dir, "tmp") // nil after an error
	}
	return w
}

// Write implements io.Writer, and never fails.
func (w *Writer) Write(p []byte) (int, error) {
	if w.file != nil {
		_, err := w.file.Write(p)
		if err != nil {
			w.Discard()
		}
	}
	return len(p), nil
}

// Keep stores what was written under its checksum.
func (w *Writer) Keep(sum string) {
	if w.file != nil && w.file.Close() == nil && syscall.Rename(w.file.Name(), w.set.path(sum)) == nil {
		w.file = nil
	}
}

// Discard deletes what was written, unless it was kept.
func (w *Writer) Discard() {
	if w.file != nil {
		_ = errors.Join(w.file.Close(), os.Remove(w.file.Name())) // a leftover is deleted with its set
		w.file = nil
	}
}

// Info describes a set.
type Info struct {
	ID   string
	Used time.Time
}

// List returns all sets.
func (h *Host) List() (sets []Info) {
	entries, _ := os.ReadDir(h.dir) // it does not exist before the first copy
	for _, entry := range entries {
		info, err := entry.Info()
		if err == nil {
			sets = append(sets, Info{ID: entry.Name(), Used: info.ModTime()})
		}
	}
	return sets
}

// Size returns the disk space of a set.
func (h *Host) Size(id string) int64 {
	size, _ := dirsize.Of(filepath.Join(h.dir, id)) // it may be deleted meanwhile
	return size
}

// Evict deletes a set. Steps that are using it download what they still need.
func (h *Host) Evict(id string) error { return os.RemoveAll(filepath.Join(h.dir, id)) }

// Trim deletes the sets that no step has used for maxIdle.
func (h *Host) Trim(now time.Time) (err error) {
	for _, set := range h.List() {
		if now.Sub(set.Used).Abs() > maxIdle {
			err = errors.Join(err, h.Evict(set.ID))
		}
	}
	return err
}
