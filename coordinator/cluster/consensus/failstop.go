package consensus

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/memberhealth"
)

// failStop wraps the log store and stops the node at the first failed write: it refuses all later writes, and
// Run returns. Raft itself would continue. A leader that cannot write its log steps down and may be elected
// again, and after a failed fsync the next one can succeed although the data was lost.
type failStop struct {
	LogStore
	broken atomic.Bool
	fail   func(error)        // stops the node
	writes memberhealth.Timer // of the log
	base   raft.Log           // index and term of the snapshot that the node has started with
}

// hangs reports whether the log write in progress has taken longer than limit.
func (s *failStop) hangs(limit time.Duration) bool {
	return s.writes.Elapsed() > limit
}

// forked reports whether the leader's entries contradict the snapshot that this node started with. Raft
// restores a snapshot on the leader first and cannot undo that, so the node would apply the other members'
// log to a different state.
func (s *failStop) forked(l []*raft.Log) bool {
	if len(l) == 0 || s.base.Index < l[0].Index {
		return false
	}
	at := s.base.Index - l[0].Index
	return at < uint64(len(l)) && l[at].Term != s.base.Term
}

// dropSupersededLog finishes a snapshot install that was interrupted. Raft saves the snapshot
// and then clears the log. A log that ends before the snapshot, or has another entry at its
// index, is what remains of a stop in between, and raft-wal would refuse to append to it.
func (s *failStop) dropSupersededLog() error {
	first, ferr := s.FirstIndex()
	last, lerr := s.LastIndex()
	if err := errors.Join(ferr, lerr); err != nil || last == 0 || first > s.base.Index {
		return err
	}
	if last >= s.base.Index {
		var entry raft.Log
		if err := s.GetLog(s.base.Index, &entry); err != nil || entry.Term == s.base.Term {
			return err
		}
	}
	return s.DeleteRange(first, last)
}

// dropRestoreNoop deletes the no-op that Raft appends after a restore, if it is the last entry. While it is
// there, Raft accepts no entries from a leader that never received the restored state, so forked could not
// detect the conflict.
func (s *failStop) dropRestoreNoop() error {
	last, err := s.LastIndex()
	if err != nil || last != s.base.Index+1 {
		return err
	}
	var end raft.Log
	// Every other no-op begins a term, so its term differs from the snapshot's.
	if err := s.GetLog(last, &end); err != nil || end.Type != raft.LogNoop || end.Term != s.base.Term {
		return err
	}
	return s.DeleteRange(last, last)
}

var errBroken = errors.New("the disk of this coordinator failed before")

// guard runs write unless an earlier write has failed, and stops the node if it fails.
func (s *failStop) guard(what string, write func() error) error {
	if s.broken.Load() {
		return errBroken
	}
	err := write()
	if err != nil && s.broken.CompareAndSwap(false, true) {
		s.fail(ci.Errorf(ci.Internal, "cannot write %s: %w; this coordinator stops, because what it has acknowledged must be on its disk: repair or replace the disk, then start it again", what, err))
	}
	return err
}

const logLabel, voteLabel = "the log", "the vote"

// IsMonotonic implements raft.MonotonicLogStore.
func (s *failStop) IsMonotonic() bool {
	m, ok := s.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLog implements raft.LogStore.
func (s *failStop) StoreLog(l *raft.Log) error {
	return s.guard(logLabel, func() error { return s.LogStore.StoreLog(l) })
}

// StoreLogs implements raft.LogStore.
func (s *failStop) StoreLogs(l []*raft.Log) error {
	if s.forked(l) && s.broken.CompareAndSwap(false, true) {
		s.fail(ci.Errorf(ci.Forbidden,
			"this coordinator holds a restored state that the others never received, because it lost leadership during the restore; %s", reuseAdvice))
		return errBroken
	}
	s.writes.Start()
	defer s.writes.Stop()
	return s.guard(logLabel, func() error { return s.LogStore.StoreLogs(l) })
}

// DeleteRange implements raft.LogStore.
func (s *failStop) DeleteRange(first, last uint64) error {
	return s.guard(logLabel, func() error { return s.LogStore.DeleteRange(first, last) })
}

// Set implements raft.StableStore.
func (s *failStop) Set(key, val []byte) error {
	return s.guard(voteLabel, func() error { return s.LogStore.Set(key, val) })
}

// currentTermKey is the key under which Raft stores its term.
const currentTermKey = "CurrentTerm"

// SetUint64 implements raft.StableStore. It hides a failure to store the term, because Raft would panic before Run
// has reported the cause. Losing that term is safe: the node stores no vote and no entry afterwards, so it can
// neither help to elect a leader nor to commit.
func (s *failStop) SetUint64(key []byte, val uint64) error {
	err := s.guard(voteLabel, func() error { return s.LogStore.SetUint64(key, val) })
	if string(key) == currentTermKey {
		return nil
	}
	return err
}
