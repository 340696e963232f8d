package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// fsm implements raft.FSM by delegating to the state store. An unreadable entry or snapshot halts the node,
// because skipping it would make the state diverge. Raft calls fsm from one goroutine.
type fsm struct {
	store   *state.Store
	applied *applyNotifier
	halt    func(error)
	halted  error // once set, nothing is applied or saved
	// committed is called before each entry is applied. It is optional.
	committed func(position)
	replay    replayCost
	proposed  atomic.Pointer[proposal]
}

// proposal is the entry that this node has in flight as the leader.
type proposal struct {
	data  []byte
	entry state.Entry // decoded from the commands in data
}

// decode reads an entry, unless the leader has just done so to check it.
func (f *fsm) decode(data []byte) (state.Entry, error) {
	if p := f.proposed.Swap(nil); p != nil && bytes.Equal(p.data, data) {
		return p.entry, nil
	}
	return state.DecodeEntry(data)
}

// Apply returns a []error with one element for each command, or an error if the node has halted.
func (f *fsm) Apply(l *raft.Log) any {
	if f.halted != nil {
		return f.halted
	}
	if f.committed != nil {
		f.committed(position{l.Index, l.Term})
	}
	defer f.replay.applied(time.Now())
	e, err := f.decode(l.Data)
	if err != nil {
		return f.stop(fmt.Errorf("cannot continue at entry %d: %w", l.Index, err))
	}
	defer f.applied.notify()
	f.applied.applying.Lock()
	defer f.applied.applying.Unlock()
	errs := f.store.Apply(l.Index, e)
	if err := f.store.Unreadable(); err != nil {
		return f.stop(fmt.Errorf("cannot continue at entry %d: %w", l.Index, err))
	}
	return errs
}

func (f *fsm) stop(err error) error {
	f.halted = err
	f.halt(err)
	return err
}

// Snapshot is cheap, because the state is copy-on-write.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	return snapshot{f.store.Snapshot(), &f.replay, f.replay.pending()}, f.halted
}

// Restore replaces the state.
func (f *fsm) Restore(r io.ReadCloser) error {
	began := time.Now()
	if err := errors.Join(f.store.Restore(r), r.Close()); err != nil {
		err = fmt.Errorf("cannot restore the state from a snapshot: %w", err)
		if ci.KindOf(err) == ci.Unsupported {
			return f.stop(err) // Raft would retry indefinitely
		}
		return err
	}
	f.replay.loaded(time.Since(began))
	f.applied.notify()
	return nil
}

type persister interface{ Persist(w io.Writer) error }

type snapshot struct {
	source persister
	replay *replayCost
	covers time.Duration // the part of replay that the snapshot replaces
}

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	began := time.Now()
	if err := s.source.Persist(sink); err != nil {
		return errors.Join(fmt.Errorf("cannot write a snapshot: %w", err), sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	s.replay.saved(s.covers, time.Since(began))
	return nil
}

func (snapshot) Release() {}
