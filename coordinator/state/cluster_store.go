package state

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/fxamacker/cbor/v2"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Store holds the state. One goroutine applies entries, any number read views.
type Store struct {
	t    tables // the writer's own; readers have views
	view atomic.Pointer[View]
	rec  recorder
	sums *sums

	unreadable error // of what lay packed in an op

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

// tx is what an op may see and change while it is applied.
type tx struct {
	t       *tables
	index   uint64
	stamp   Stamp
	actor   ci.Actor
	op      string
	audits  int // entries recorded by this log entry so far
	changes changeSet
	rec     *recorder

	unreadable error // see Store.Unreadable
}

// ApplyEntry is Apply for an entry as it stands in the log. It panics on one that
// cannot be decoded: going on would fork the state.
func (s *Store) ApplyEntry(index uint64, data []byte) []error {
	e, err := DecodeEntry(data)
	if err != nil {
		panic(fmt.Sprintf("entry %d: %v", index, err))
	}
	return s.Apply(index, e)
}

// Apply applies one entry of the log and returns, for each of its commands, nil or
// a ci.Error. Indexes must rise. A panic within an op undoes the whole entry, which
// is then quarantined; see View.Quarantined.
func (s *Store) Apply(index uint64, e Entry) []error {
	if index <= s.t.meta.Index {
		panic(fmt.Sprintf("entry %d after entry %d: the log index decreased", index, s.t.meta.Index))
	}
	x := &tx{t: &s.t, index: index, stamp: e.Stamp, changes: newChangeSet()}
	x.stamp.Cluster = max(x.stamp.Cluster, s.t.meta.Stamp.Cluster)
	s.rec.begin(x)
	errs, cause := s.applyAll(x, e.Commands)
	s.unreadable = x.unreadable
	if cause != nil {
		s.t = s.view.Load().fork()
		s.t.heed(&s.rec, s.sums)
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
	ends := index/SumEvery != s.t.meta.Index/SumEvery
	s.t.meta.Index, s.t.meta.Stamp = index, x.stamp
	x.actor = ci.System // nobody asked for what is swept
	s.t.sweep(x.stamp.Cluster, len(e.Commands))
	x.changes.events = s.t.events.add(index, x.stamp.Wall, s.rec.got)
	s.publish()
	s.sums.commit(s.view.Load(), ends)
	s.tell(&x.changes)
	return errs
}

// Unreadable returns why the last entry applied could not be read to its end: a newer
// program has packed something into it. A node must not go on then, as after an error of
// DecodeEntry. Only who applies may ask.
func (s *Store) Unreadable() error { return s.unreadable }

// decoded takes the error of reading what was packed into an op.
func (x *tx) decoded(err error) {
	if unknown := (*cbor.UnknownFieldError)(nil); errors.As(err, &unknown) {
		x.unreadable = unreadable("op %s: %w", x.op, err)
	}
}

// applyAll applies the commands; cause is the panic of one of them.
func (s *Store) applyAll(x *tx, cmds []Command) (errs []error, cause error) {
	defer func() {
		if p := recover(); p != nil {
			cause = fmt.Errorf("panic: %v", p)
		}
	}()
	errs = make([]error, len(cmds))
	for i, c := range cmds {
		x.actor, x.op = c.Actor, c.Op.Name()
		errs[i] = x.do(c)
	}
	return errs, nil
}

// do applies one command, once for each idempotency key.
func (x *tx) do(c Command) error {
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
	words := said(c.Op)
	if prev, ok := x.t.keys.get(keyID{tenant, c.Key}); ok {
		switch {
		case prev.Op != x.op:
			return ci.FieldErrorf(ci.Conflict, "idempotency_key",
				"cannot use the idempotency key %q for %s: it was used for %s", c.Key, x.op, prev.Op)
		case prev.Said != "" && prev.Said != words:
			return ci.FieldErrorf(ci.Conflict, "idempotency_key",
				"cannot use the idempotency key %q for this %s: it was used for a different request, of %s; use a new key", c.Key, x.op, prev.Object)
		}
		return nil
	}
	if err := c.Op.apply(x); err != nil {
		return err
	}
	x.t.keys.put(keyID{tenant, c.Key}, keyRow{Tenant: tenant, Key: c.Key, Op: x.op, Object: object, At: x.stamp.Cluster, Said: words})
	return nil
}

// replace makes t the whole state.
func (s *Store) replace(t tables) {
	s.t = t
	s.t.heed(&s.rec, s.sums)
	s.view.Store(&View{t: t.copy()})
	s.sums.begin(s.view.Load())
}

// publish makes the state as it is now the one that readers see.
func (s *Store) publish() { s.view.Store(s.t.view(s.view.Load())) }

func (s *Store) tell(c *changeSet) {
	if c.empty() {
		return
	}
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	for w := range s.watchers {
		w.tell(c)
	}
}
