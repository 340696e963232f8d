package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	nodeIDFile = "node-id"
	lockFile   = "lock"
	// segmentBytes is the size of a log segment. Segments are preallocated, also in a new directory.
	segmentBytes    = 16 << 20
	keepSnapshots   = 2
	snapshotEntries = 8192
	trailingEntries = 10240
)

// NodeID returns the node ID stored in dir, and creates one at the first start. IDs are independent of
// addresses, so a cluster can restart with all of its addresses changed.
func NodeID(dir string) (string, error) {
	path := filepath.Join(dir, nodeIDFile)
	data, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return "", fmt.Errorf("cannot read the node id: %w", err)
	default:
		if s := strings.TrimSpace(string(data)); id.Valid(s) {
			return s, nil
		}
		return "", ci.Errorf(ci.Internal, "%s does not hold a node id: restore it, or give the node an empty directory", path)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("cannot create the data directory: %w", err)
	}
	s := id.New()
	if err := writePrivateFile(path, s+"\n"); err != nil {
		return "", fmt.Errorf("cannot save the node id: %w", err)
	}
	return s, nil
}

// writePrivateFile writes a small private file atomically and durably.
func writePrivateFile(path, text string) error { return atomicfile.Write(path, []byte(text), 0o600) }

// disk is a node's persistent storage: <dir>/{lock,node-id,wal/,snapshots/}.
type disk struct {
	lock  *dirlock.Lock
	wal   LogStore
	snaps raft.SnapshotStore
}

// LogStore stores the Raft log, the term and the vote.
type LogStore interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

// Storage holds a node's log and snapshots. It may outlive the node, and be reused by a node with the same
// ID.
type Storage struct {
	Log       LogStore
	Snapshots raft.SnapshotStore
}

func (c Config) openDisk() (*disk, error) {
	if s := c.Storage; s != nil {
		return &disk{wal: s.Log, snaps: s.Snapshots}, nil
	}
	// The log is freed in segments, so a short log needs small ones.
	size := int(min(cmp.Or(c.SnapshotEntries, snapshotEntries), snapshotEntries)) * (segmentBytes / snapshotEntries)
	d, err := openSegmented(c.Dir, size, c.Log)
	if err != nil {
		return nil, err
	}
	err = checkLog(filepath.Join(c.Dir, "wal"), size)
	if err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

func openDisk(dir string, log *slog.Logger) (*disk, error) {
	return openSegmented(dir, segmentBytes, log)
}

func openSegmented(dir string, segmentBytes int, log *slog.Logger) (d *disk, err error) {
	walDir := filepath.Join(dir, "wal")
	if err := os.MkdirAll(walDir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot create the directory of the log: %w", err)
	}
	d = &disk{}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.close())
		}
	}()
	// Without this lock, a second process would block silently on the log's metadata file.
	if d.lock, err = lock(filepath.Join(dir, lockFile)); err != nil {
		return d, err
	}
	if err := sweep(dir); err != nil {
		return d, err
	}
	if err := recoverRotation(walDir); err != nil {
		return d, fmt.Errorf("cannot open the log in %s: %w", walDir, err)
	}
	w, err := wal.Open(walDir, wal.WithLogger(newRaftLog(log, "wal")), wal.WithSegmentSize(segmentBytes))
	if err != nil {
		return d, fmt.Errorf("cannot open the log in %s: %w", walDir, err)
	}
	d.wal = w
	d.snaps, err = openSnapshots(dir, newRaftLog(log, "snapshot"))
	return d, err
}

func lock(path string) (*dirlock.Lock, error) {
	l, err := dirlock.Take(path)
	if errors.Is(err, dirlock.ErrHeld) {
		return nil, ci.Errorf(ci.Conflict, "the data directory %s is in use by another coordinator: stop that one, or name another directory: %w", filepath.Dir(path), err)
	}
	return l, err
}

func (d *disk) close() error {
	var errs []error
	if d.wal != nil {
		errs = append(errs, d.wal.Close())
	}
	if d.lock != nil {
		errs = append(errs, d.lock.Release())
	}
	return errors.Join(errs...)
}
