package consensus

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/slipway-ci/slipway/shared/ci"
)

// continuedSnapshots lists only the snapshots that the log continues without a gap. If the newest is damaged, Raft
// loads the next in the list, and then panics or forgets entries if the log does not have the ones in between.
type continuedSnapshots struct {
	raft.SnapshotStore
	minIndex   uint64
	unreadable atomic.Pointer[error] // why the last snapshot could not be opened
}

// continuedBy returns the snapshots that a node may start from. newest is the index of the newest snapshot, or 0.
func continuedBy(log raft.LogStore, all raft.SnapshotStore, newest uint64) (*continuedSnapshots, error) {
	first, firstErr := log.FirstIndex()
	last, lastErr := log.LastIndex()
	err := errors.Join(firstErr, lastErr)
	if err != nil {
		return nil, fmt.Errorf("cannot read the log: %w", err)
	}
	if first > newest+1 {
		return nil, snapshotDamaged(fmt.Errorf("the log begins with entry %d, and no readable snapshot has the entries before it", first))
	}
	s := &continuedSnapshots{SnapshotStore: all, minIndex: newest}
	if first > 0 && last >= newest {
		s.minIndex = first - 1
	}
	return s, nil
}

// List implements raft.SnapshotStore.
func (s *continuedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.SnapshotStore.List()
	return slices.DeleteFunc(all, func(m *raft.SnapshotMeta) bool { return m.Index < s.minIndex }), err
}

// Open implements raft.SnapshotStore.
func (s *continuedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, body, err := s.SnapshotStore.Open(id)
	if err != nil {
		s.unreadable.Store(new(fmt.Errorf("snapshot %s: %w", id, err)))
	}
	return meta, body, err
}

// explain returns the error of a failed start, for which Raft names no cause if it is a snapshot.
func (s *continuedSnapshots) explain(err error) error {
	cause := s.unreadable.Load()
	if cause != nil {
		return snapshotDamaged(*cause)
	}
	return fmt.Errorf("cannot start raft: %w", err)
}

func snapshotDamaged(cause error) error {
	return ci.Errorf(ci.Internal, "a snapshot of the state is damaged or missing (%w): replace this coordinator; "+
		"if it is the only one, restore a snapshot into a new cluster", cause)
}
