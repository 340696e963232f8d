package state

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/internal/cluster/historylimit"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// awayLife is how long it is known by which record a run has left, in cluster
	// time: longer than any call holds a record that it has read.
	awayLife = 10 * time.Minute
	// maxRunParts and maxRun bound what can come back: parts, and bytes unpacked.
	maxRunParts = 128
	maxRun      = 128 << 20
	// auditPiece is how many audit entries leave together.
	auditPiece = 1000
)

// Span is from the oldest to the newest of a tenant's archived runs.
type Span struct{ Oldest, Newest ci.RunID }

// awayRow is a run that has left a short time ago, and what has come back of it.
type awayRow struct {
	Run   ci.RunID
	Index uint64 // of its record
	Parts [][]byte
	At    ci.ClusterTime
}

func (o *ArchiveRuns) apply(x *tx) error {
	spans := maps.Clone(x.t.meta.Archived)
	if spans == nil {
		spans = make(map[ci.TenantID]Span)
	}
	for _, a := range o.Runs {
		r, ok := x.t.runs.get(a.ID)
		if !ok || r.Index != a.Index || !quiet(r) {
			continue
		}
		x.t.runs.delete(r.ID)
		x.t.keepSummary(r, historylimit.Rows(MaxSummaries))
		x.t.give(r.Tenant, share{bytes: -x.t.weight(r)})
		x.t.useWorkflow(r.WorkflowHash, -1, x.stamp.Cluster)
		x.t.away.put(r.ID, &awayRow{Run: r.ID, Index: r.Index, At: x.stamp.Cluster})
		x.changes.runs[r.ID] = struct{}{}
		s, had := spans[r.Tenant]
		if !had || r.ID < s.Oldest {
			s.Oldest = r.ID
		}
		spans[r.Tenant] = Span{Oldest: s.Oldest, Newest: max(s.Newest, r.ID)}
	}
	if len(spans) > 0 {
		x.t.meta.Archived = spans
	}
	return nil
}

// ReturnRun makes the ops that bring back a run as its record has it, with its
// workflow, to be proposed in this order.
func ReturnRun(r *ci.Run) ([]Op, error) {
	// A later version may write the same workflow differently.
	hash, workflow, err := PackWorkflow(r.Workflow)
	if err != nil {
		return nil, err
	}
	back := *r
	back.WorkflowHash = hash
	plain, err := encMode.Marshal(&back)
	if err != nil {
		return nil, fmt.Errorf("cannot encode run %s: %w", r.ID, err)
	}
	parts, err := pack(plain)
	if err != nil {
		return nil, fmt.Errorf("cannot pack run %s: %w", r.ID, err)
	}
	if len(plain) > maxRun || len(parts) > maxRunParts {
		return nil, ci.Errorf(ci.Invalid, "cannot restore archived run %s: it is too large (%d bytes)", r.ID, len(plain))
	}
	var ops []Op
	for i := range workflow {
		ops = append(ops, &workflow[i])
	}
	level := contentLevel(reflect.ValueOf(r))
	for i, data := range parts {
		ops = append(ops, &RestoreRun{Run: r.ID, Index: r.Index, Part: i, Parts: len(parts), Data: data, Level: level})
	}
	return ops, nil
}

func (o *RestoreRun) apply(x *tx) error {
	if err := checkID("run", string(o.Run)); err != nil {
		return err
	}
	if o.Parts < 1 || o.Parts > maxRunParts || o.Part < 0 || o.Part >= o.Parts || len(o.Data) == 0 || len(o.Data) > maxPart {
		return ci.Errorf(ci.Invalid, "cannot accept part %d of %d with %d bytes of run %s", o.Part, o.Parts, len(o.Data), o.Run)
	}
	if _, here := x.t.runs.get(o.Run); here {
		return nil
	}
	row := awayRow{Run: o.Run, Index: o.Index, Parts: make([][]byte, o.Parts), At: x.stamp.Cluster}
	if old, ok := x.t.away.get(o.Run); ok {
		if o.Index < old.Index {
			return ci.Errorf(ci.Conflict, "cannot restore archived run %s: it has changed since its record was read; try again", o.Run)
		}
		if o.Index == old.Index && len(old.Parts) == o.Parts {
			row.Parts = slices.Clone(old.Parts)
		}
	}
	row.Parts[o.Part] = o.Data
	if !whole(row.Parts) {
		x.t.away.put(o.Run, &row)
		return nil
	}
	r, err := x.returned(&row)
	if err != nil {
		return err
	}
	x.t.away.delete(o.Run)
	x.t.useWorkflow(r.WorkflowHash, 1, x.stamp.Cluster)
	r.Index = x.index
	x.putRun(nil, r)
	x.record(ci.AuditEntry{Tenant: r.Tenant, Run: r.ID, SHA: r.Source.SHA, After: string(r.State)}, false)
	return nil
}

// returned reads a run out of its parts, and refuses one that could not have left.
func (x *tx) returned(row *awayRow) (*ci.Run, error) {
	plain, err := unpack(row.Parts, maxRun)
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot unpack run %s: %w", row.Run, err)
	}
	r := new(ci.Run)
	if err := decMode.Unmarshal(plain, r); err != nil {
		x.decoded(err)
		return nil, ci.Errorf(ci.Invalid, "cannot decode run %s: %w", row.Run, err)
	}
	if _, ok := x.t.tenants.get(r.Tenant); !ok || r.ID != row.Run || r.Index != row.Index {
		return nil, ci.Errorf(ci.Invalid, "cannot restore archived run %s of tenant %q: its record is of run %s", row.Run, r.Tenant, r.ID)
	}
	w, ok := x.t.workflows.get(r.WorkflowHash)
	if !ok || w.Workflow == nil {
		return nil, ci.Errorf(ci.NotFound, "cannot restore archived run %s: its workflow %s is not stored; send the workflow again", r.ID, r.WorkflowHash)
	}
	r.Workflow = w.Workflow
	if !finished(r) {
		return nil, ci.Errorf(ci.Invalid, "cannot restore archived run %s: its record is not that of a finished run of its workflow", r.ID)
	}
	return r, nil
}

// finished reports whether a run that comes from outside is one that is over.
func finished(r *ci.Run) bool {
	if len(r.Steps) != len(r.Workflow.Steps) {
		return false
	}
	for i, s := range r.Steps {
		if s == nil || s.ID != r.Workflow.Steps[i].ID || !s.State.Terminal() || slices.Contains(s.Attempts, nil) {
			return false
		}
	}
	return quiet(r)
}

// FinishedRuns calls fn for each run of which nothing is left to do, from the
// oldest, until it returns false.
func (v *View) FinishedRuns(fn func(*ci.Run) bool) {
	left := v.Finished() // a long queue usually follows the last one
	v.t.runs.scan(func(_ ci.RunID, r *ci.Run) bool {
		if !quiet(r) {
			return left > 0
		}
		left--
		return fn(r)
	})
}

// Finished returns how many runs FinishedRuns has.
func (v *View) Finished() int { return v.t.runs.len() - v.t.runs.indexes[runsActive].set.Len() }

// Archived returns between which ids the archived runs of a tenant are; false when
// it has none.
func (v *View) Archived(t ci.TenantID) (Span, bool) {
	s, ok := v.t.meta.Archived[t]
	return s, ok
}

// ArchivedTenants returns the tenants that have archived runs, including deleted tenants.
func ArchivedTenants(v *View) []ci.TenantID { return slices.Sorted(maps.Keys(v.t.meta.Archived)) }

func (o *ArchiveAudit) apply(x *tx) error {
	piece := (&View{t: *x.t}).AuditPiece()
	switch {
	case len(piece) > 0 && piece[len(piece)-1].Key == o.To:
		for _, p := range piece {
			x.t.audit.delete(p.Key)
		}
		x.t.meta.AuditGone += uint64(len(piece))
		return nil
	case len(piece) > 0 && !o.To.Before(piece[0].Key):
		return ci.Errorf(ci.Conflict, "cannot prune the audit log up to %d.%d: its oldest segment ends with another entry", o.To.Index, o.To.N)
	}
	return nil // it has left already
}

// AuditRow is an audit entry with its place.
type AuditRow struct {
	Key   AuditKey
	Entry *ci.AuditEntry
}

// AuditPiece returns the oldest entries that would leave together, or none while
// they are too few. Entries are only ever added behind the others, so every member
// has the same piece for as long as it is there.
func (v *View) AuditPiece() []AuditRow {
	size := historylimit.Rows(auditPiece)
	if v.t.audit.len() < size {
		return nil
	}
	piece := make([]AuditRow, 0, size)
	v.t.audit.scan(func(k AuditKey, e *ci.AuditEntry) bool {
		piece = append(piece, AuditRow{k, e})
		return len(piece) < size
	})
	return piece
}

// AuditEntries returns how many audit entries there are here, and how many have
// left.
func (v *View) AuditEntries() (here int, gone uint64) { return v.t.audit.len(), v.t.meta.AuditGone }
