package state

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/fxamacker/cbor/v2"

	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Store holds the state. One goroutine applies entries, while any number read views concurrently.
type Store struct {
	t    tables // used only by the applying goroutine; readers use view
	view atomic.Pointer[View]
	rec  recorder
	sums *sums

	clock walltime.History // see View.Clock

	unreadable error // see Unreadable

	watchMu  sync.Mutex
	watchers map[*Watcher]struct{}
}

// New returns an empty store.
func New() *Store {
	s := &Store{sums: newSums(), watchers: make(map[*Watcher]struct{})}
	s.replace(newTables())
	return s
}

// View returns the state after the last entry applied.
func (s *Store) View() *View { return s.view.Load() }

// tx is the transaction of one log entry, which all its commands share. Ops read and write the store's tables through
// t, and note in changes what watchers must hear about. actor and op describe the current command.
type tx struct {
	t       *tables
	index   uint64
	stamp   Stamp
	actor   ci.Actor
	op      string
	audits  int // audit entries that this log entry has recorded so far
	changes changeSet
	rec     *recorder
	retried []string // the steps that the current command has retried

	unreadable error // see Store.Unreadable
}

// ApplyEntry decodes an entry and calls Apply. It panics if the entry cannot be decoded, because skipping it would
// make this member's state diverge.
func (s *Store) ApplyEntry(index uint64, data []byte) []error {
	e, err := DecodeEntry(data)
	if err != nil {
		panic(fmt.Sprintf("entry %d: %v", index, err))
	}
	return s.Apply(index, e)
}

// Apply applies one committed log entry, and returns nil or a *ci.Error for each of its commands. Only one goroutine
// may call it, and it panics unless index exceeds that of the previous entry.
//
// The commands run in order, and each sees the writes of those before it. A refused command does not affect the
// others. Readers see none of the writes until the entire entry is published as a new View.
//
// If an op panics, the entire entry is rolled back and all its commands fail with ci.Internal. The same bug occurs on
// every member, so they stay consistent; see View.Quarantined.
func (s *Store) Apply(index uint64, e Entry) []error {
	if index <= s.t.meta.Index {
		panic(fmt.Sprintf("entry %d after entry %d: the log index decreased", index, s.t.meta.Index))
	}
	x := &tx{t: &s.t, index: index, stamp: e.Stamp, changes: newChangeSet()}
	// Cluster time never decreases, even across a change of leader.
	x.stamp.Cluster = max(x.stamp.Cluster, s.t.meta.Stamp.Cluster)
	s.rec.begin(x)
	errs, cause := s.applyAll(x, e.Commands)
	s.unreadable = x.unreadable
	if cause != nil {
		// Roll back to the last published view, and discard the entry's events and checksum changes.
		s.t = s.view.Load().fork()
		s.t.observe(&s.rec, s.sums)
		s.rec.begin(x)
		s.sums.entry = nil
		m := &s.t.meta
		m.QuarantineN++
		m.Quarantined = append(slices.Clone(m.Quarantined), index)
		m.Quarantined = m.Quarantined[max(0, len(m.Quarantined)-100):]
		x.changes = newChangeSet()
		errs = make([]error, len(e.Commands))
		for i := range errs {
			errs[i] = ci.Errorf(ci.Internal, "cannot apply the log's entry %d, which is skipped: %w", index, cause)
		}
	}
	// Advance the index and sweep expired rows, even if the entry was rolled back.
	checkpoint := index/SumEvery != s.t.meta.Index/SumEvery
	s.t.meta.Index, s.t.meta.Stamp = index, x.stamp
	x.actor = ci.System // events of the sweep belong to no command's actor
	s.t.sweep(x.stamp.Cluster, len(e.Commands))
	// Store the events and publish before notifying, so that a woken watcher finds the changes in View.
	x.changes.events = s.t.events.add(index, x.stamp.Wall, s.rec.events)
	if s.observeClock(x.stamp) {
		x.changes.all = true // the loops have computed their timers from the old wall time
	}
	s.publish()
	s.sums.commit(s.view.Load(), checkpoint)
	s.notifyWatchers(&x.changes)
	return errs
}

// Unreadable returns an error if the last applied entry contained a packed workflow or run with a field that this
// version does not know. The node must then halt, as after an error of DecodeEntry. Only the goroutine that calls
// Apply may call it.
func (s *Store) Unreadable() error { return s.unreadable }

// noteDecodeError marks the entry as unreadable if err, from decoding an op's packed data, reports an unknown field.
func (x *tx) noteDecodeError(err error) {
	_, isUnknownField := errors.AsType[*cbor.UnknownFieldError](err)
	if isUnknownField {
		x.unreadable = unreadable("op %s: %w", x.op, err)
	}
}

// applyAll applies the commands in order and returns their results. If one panics, it stops and returns the panic as
// cause.
func (s *Store) applyAll(x *tx, cmds []Command) (errs []error, cause error) {
	defer func() {
		if p := recover(); p != nil {
			cause = fmt.Errorf("panic: %v", p)
		}
	}()
	errs = make([]error, len(cmds))
	for i, c := range cmds {
		x.actor, x.op = c.Actor, c.Op.Name()
		x.retried = nil
		errs[i] = x.applyCommand(c)
	}
	return errs, nil
}

// applyCommand applies one command, at most once per idempotency key.
//
// A repeat of a successful command returns nil and changes nothing. Reusing its key for a different request is a
// ci.Conflict. The key is stored only on success, so a refused command can be retried with the same key.
func (x *tx) applyCommand(c Command) error {
	k, isKeyed := c.Op.(keyed)
	if c.Key == "" || !isKeyed {
		return c.Op.apply(x)
	}
	if err := checkKey(c.Key); err != nil {
		return err
	}
	tenant, object, ok := k.subject(x.t)
	if !ok {
		return c.Op.apply(x)
	}
	digest := fingerprint(c.Op)
	if prev, ok := x.t.keys.get(keyID{tenant, c.Key}); ok {
		switch {
		case prev.Op != x.op:
			return ci.FieldErrorf(ci.Conflict, "idempotency_key",
				"cannot use the idempotency key %q for %s: it was used for %s", c.Key, x.op, prev.Op)
		case prev.Said != "" && prev.Said != digest:
			return ci.FieldErrorf(ci.Conflict, "idempotency_key",
				"cannot use the idempotency key %q for this %s: it was used for a different request, of %s; use a new key", c.Key, x.op, prev.Object)
		}
		return nil
	}
	if err := c.Op.apply(x); err != nil {
		return err
	}
	row := keyRow{Tenant: tenant, Key: c.Key, Op: x.op, Object: object, At: x.stamp.Cluster, Said: digest}
	if x.t.level.Level >= retryLevel {
		row.Retried = strings.Join(x.retried, sep)
	}
	create, isCreate := c.Op.(*CreateRun)
	if isCreate && create.Request != "" {
		row.Request = &KeyedRequest{Digest: create.Request, Caller: c.Actor.String(), Workflow: create.Run.WorkflowHash}
	}
	x.t.keys.put(keyID{tenant, c.Key}, row)
	return nil
}

// replace makes t the store's state, publishes it and restarts the checksum.
func (s *Store) replace(t tables) {
	s.t = t
	s.t.observe(&s.rec, s.sums)
	s.clock = s.clock.Cleared()
	s.observeClock(t.meta.Stamp)
	s.view.Store(&View{t: t.copy(), clock: s.clock})
	s.sums.begin(s.view.Load())
}

// publish atomically replaces the readers' view with a frozen copy of the tables.
func (s *Store) publish() {
	v := s.t.view(s.view.Load())
	v.clock = s.clock
	s.view.Store(v)
}

// notifyWatchers adds c to the pending changes of every watcher and wakes it.
func (s *Store) notifyWatchers(c *changeSet) {
	if c.empty() {
		return
	}
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	for w := range s.watchers {
		w.notify(c)
	}
}
