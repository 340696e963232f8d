package state

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/snapshotfile"
)

// A snapshot begins with these bytes, of which the last is the version of what
// follows: a zstd stream of CBOR items, the last of them "end".
const (
	snapshotMagic   = snapshotfile.Magic
	snapshotVersion = snapshotfile.Version
)

// Snapshot is the state at one moment, ready to be written out. Taking it is
// O(1); it holds no lock.
type Snapshot struct{ v *View }

// Snapshot returns the state after the last entry applied.
func (s *Store) Snapshot() Snapshot { return Snapshot{v: s.View()} }

// Index returns the index of the last entry that the snapshot holds.
func (s Snapshot) Index() uint64 { return s.v.Index() }

// Cluster returns the identity of the snapshot's cluster.
func (s Snapshot) Cluster() Cluster { return s.v.Cluster() }

// Persist writes the snapshot.
func (s Snapshot) Persist(w io.Writer) error {
	if _, err := w.Write(append([]byte(snapshotMagic), snapshotVersion)); err != nil {
		return fmt.Errorf("cannot write snapshot: %w", err)
	}
	z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		return fmt.Errorf("cannot write snapshot: %w", err)
	}
	if err := s.v.write(z); err != nil {
		return errors.Join(fmt.Errorf("cannot write snapshot: %w", err), z.Close())
	}
	if err := z.Close(); err != nil {
		return fmt.Errorf("cannot write snapshot: %w", err)
	}
	return nil
}

// Hash returns the sha256 of the state, equal wherever the same log was
// applied.
func (s *Store) Hash() [32]byte { return s.View().Hash() }

// Hash returns the sha256 of the state as the view shows it.
func (v *View) Hash() [32]byte {
	h := sha256.New()
	if err := v.write(h); err != nil {
		panic(err) // decoded data always encodes
	}
	return [32]byte(h.Sum(nil))
}

// snapItem is one row of a snapshot. A reader takes Row undecoded, because it precedes Table in the encoding.
type snapItem[R any] struct {
	Table string
	Row   R
}

// write writes the rows in a fixed order.
func (v *View) write(w io.Writer) error {
	b := bufio.NewWriter(w)
	enc := encMode.NewEncoder(b)
	var failed error
	put := func(table string, row any) bool {
		if failed == nil {
			failed = enc.Encode(snapItem[any]{table, row})
		}
		return failed == nil
	}
	t := &v.t
	if t.level.Level > 0 {
		put("level", t.level) // first, so that an older binary reports the required version before it fails on another row
	}
	put("meta", t.meta)
	if t.clusterKeys.Revision > 0 {
		put("keys", t.clusterKeys)
	}
	for _, r := range tableSpecs {
		r.write(t, put)
	}
	put("events", eventsRow{Gone: t.events.gone})
	t.events.from(0, func(r *eventBatch) bool { return put("event", r) })
	put("end", nil)
	if failed != nil {
		return failed
	}
	return b.Flush()
}

// Restore replaces the entire state with a snapshot, and notifies watchers with Changes.All. On error, the state is
// unchanged.
func (s *Store) Restore(r io.Reader) error {
	z, err := snapshotfile.Open(r)
	if err != nil {
		return err
	}
	defer z.Close()
	t := unindexedTables()
	if err := t.read(z); err != nil {
		return fmt.Errorf("cannot read snapshot: %w", err)
	}
	t.index()
	s.replace(t)
	all := newChangeSet()
	all.all = true
	s.notifyWatchers(&all)
	return nil
}

func (t *tables) read(r io.Reader) error {
	dec := decMode.NewDecoder(r)
	hasEvents := false // older snapshots have no events
	var it snapItem[cbor.RawMessage]
	for {
		it.Table = ""
		it.Row = it.Row[:0] // all rows share one buffer
		if err := dec.Decode(&it); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
		if it.Table == "end" {
			if !hasEvents {
				t.events.gone = endOf(t.meta.Index)
			}
			return nil
		}
		hasEvents = hasEvents || it.Table == "events"
		if err := t.readRow(it); err != nil {
			return fmt.Errorf("a row of %q: %w", it.Table, err)
		}
	}
}

func (t *tables) readRow(it snapItem[cbor.RawMessage]) error {
	switch it.Table {
	case "level":
		if err := decMode.Unmarshal(it.Row, &t.level); err != nil {
			return err
		}
		return t.level.readable()
	case "keys":
		return decMode.Unmarshal(it.Row, &t.clusterKeys)
	case "meta":
		return decMode.Unmarshal(it.Row, &t.meta)
	case "events":
		return into(it.Row, func(r *eventsRow) { t.events.gone = r.Gone })
	case "event":
		return into(it.Row, func(r *eventBatch) { t.events.put(r) })
	}
	for _, r := range tableSpecs {
		if it.Table != "" && r.snapshotName() == it.Table {
			return r.read(t, it.Row)
		}
	}
	return errors.New("this binary does not know the table")
}

func into[T any](raw []byte, put func(*T)) error {
	r := new(T)
	if err := decMode.Unmarshal(raw, r); err != nil {
		return err
	}
	put(r)
	return nil
}

func (t *tables) readWorkflow(raw []byte) error {
	row := new(workflowRow)
	if err := decMode.Unmarshal(raw, row); err != nil {
		return err
	}
	if hasAllParts(row.Parts) {
		var err error
		if row.Workflow, row.size, err = unpackWorkflow(row.Hash, row.Parts); err != nil {
			return err
		}
	}
	t.workflows.put(row.Hash, row)
	return nil
}

func (t *tables) readRun(raw []byte) error {
	r := new(ci.Run)
	if err := decMode.Unmarshal(raw, r); err != nil {
		return err
	}
	w, ok := t.workflows.get(r.WorkflowHash)
	if !ok || w.Workflow == nil || len(w.Workflow.Steps) != len(r.Steps) {
		return fmt.Errorf("run %s: its workflow %s is missing or does not match", r.ID, r.WorkflowHash)
	}
	// Equal strings, but shared by all runs.
	r.Workflow, r.WorkflowHash = w.Workflow, w.Hash
	if tenant, ok := t.tenants.get(r.Tenant); ok {
		r.Tenant = tenant.ID
	}
	t.runs.put(r.ID, r)
	t.accountRun(nil, r)
	return nil
}
