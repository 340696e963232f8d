package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// snapshots wraps Raft's file snapshot store to remove partial snapshots. Raft leaves them behind after a
// crash or on a full disk, where they use the space that the log needs.
type snapshots struct {
	*raft.FileSnapshotStore
	dir string
}

const partialSuffix = ".tmp"

func openSnapshots(dir string, log hclog.Logger) (*snapshots, error) {
	s, err := raft.NewFileSnapshotStoreWithLogger(dir, keepSnapshots, log)
	if err != nil {
		return nil, fmt.Errorf("cannot open the snapshots in %s: %w", dir, err)
	}
	return &snapshots{s, filepath.Join(dir, "snapshots")}, nil
}

// sweep removes the partial snapshots and restore files left by a crash. It must run before any write.
func sweep(dir string) error {
	var errs []error
	for _, pattern := range []string{filepath.Join("snapshots", "*"+partialSuffix), restoreFiles} {
		left, err := filepath.Glob(filepath.Join(dir, pattern))
		errs = append(errs, err)
		for _, path := range left {
			errs = append(errs, os.RemoveAll(path))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("cannot remove an incomplete snapshot: %w", err)
	}
	return nil
}

// Create implements raft.SnapshotStore.
func (s *snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(v, index, term, c, at, t)
	if err != nil {
		return nil, err
	}
	return &cleanupSink{sink, filepath.Join(s.dir, sink.ID()+partialSuffix)}, nil
}

// cleanupSink deletes a partial snapshot if closing or canceling it fails.
type cleanupSink struct {
	raft.SnapshotSink
	path string
}

// Close implements raft.SnapshotSink.
func (h *cleanupSink) Close() error { return h.removeOnError(h.SnapshotSink.Close()) }

// Cancel implements raft.SnapshotSink.
func (h *cleanupSink) Cancel() error { return h.removeOnError(h.SnapshotSink.Cancel()) }

func (h *cleanupSink) removeOnError(err error) error {
	if err == nil {
		return nil
	}
	// Truncate first: Raft still has the file open, so deleting it would not free its space.
	_ = os.Truncate(filepath.Join(h.path, "state.bin"), 0) // may be gone
	return errors.Join(err, os.RemoveAll(h.path))
}
