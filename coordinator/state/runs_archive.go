package state

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/historylimit"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// awayLife is how long an awayRow is kept, in cluster time. It exceeds the time for which any call holds an
	// archive record.
	awayLife = 10 * time.Minute
	// maxRunParts and maxRun limit a run that is unarchived: its parts, and its unpacked bytes.
	maxRunParts = 128
	maxRun      = 128 << 20
	// auditPiece is the number of audit entries that are archived as one segment.
	auditPiece = 1000
)

// Span is the ID range of a tenant's archived runs.
type Span struct{ Oldest, Newest ci.RunID }

// awayRow is a row of the "away" table of recently archived runs. It identifies a run's latest archive record, and
// collects the parts of RestoreRun.
type awayRow struct {
	Run   ci.RunID
	Index uint64 // ci.Run.Index of the archive record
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
		if !ok || r.Index != a.Index || !settled(r) {
			continue
		}
		x.t.runs.delete(r.ID)
		x.t.keepSummary(r, historylimit.Rows(MaxSummaries))
		x.t.addShare(r.Tenant, share{bytes: -x.t.weight(r)})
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

// ReturnRun returns the ops that unarchive a run and its workflow. They must be proposed in order.
func ReturnRun(r *ci.Run) ([]Op, error) {
	// A later version may write the same workflow differently.
	hash, workflow, err := PackWorkflow(r.Workflow)
	if err != nil {
		return nil, err
	}
	restored := *r
	restored.WorkflowHash = hash
	plain, err := encMode.Marshal(&restored)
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
	if !hasAllParts(row.Parts) {
		x.t.away.put(o.Run, &row)
		return nil
	}
	r, err := x.unpackRun(&row)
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

// unpackRun decodes a run from its parts, and refuses one that could not have been archived.
func (x *tx) unpackRun(row *awayRow) (*ci.Run, error) {
	plain, err := unpack(row.Parts, maxRun)
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot unpack run %s: %w", row.Run, err)
	}
	r := new(ci.Run)
	if err := decMode.Unmarshal(plain, r); err != nil {
		x.noteDecodeError(err)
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
	if !validArchivedRun(r) {
		return nil, ci.Errorf(ci.Invalid, "cannot restore archived run %s: its record is not that of a finished run of its workflow", r.ID)
	}
	return r, nil
}

// validArchivedRun reports whether a decoded run matches its workflow and has finished.
func validArchivedRun(r *ci.Run) bool {
	if len(r.Steps) != len(r.Workflow.Steps) {
		return false
	}
	for i, s := range r.Steps {
		if s == nil || s.ID != r.Workflow.Steps[i].ID || !s.State.Terminal() || slices.Contains(s.Attempts, nil) {
			return false
		}
	}
	return settled(r)
}

// FinishedRuns calls fn for each finished run without live attempts, oldest first, until fn returns false.
func (v *View) FinishedRuns(fn func(*ci.Run) bool) {
	left := v.Finished() // a long queue usually follows the last one
	v.t.runs.scan(func(_ ci.RunID, r *ci.Run) bool {
		if !settled(r) {
			return left > 0
		}
		left--
		return fn(r)
	})
}

// Finished returns how many runs FinishedRuns visits.
func (v *View) Finished() int { return v.t.runs.len() - v.t.runs.indexes[runsActive].set.Len() }

// Archived returns the ID range of a tenant's archived runs, or false if it has none.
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
	return nil // already archived
}

// AuditRow is an audit entry with its key.
type AuditRow struct {
	Key   AuditKey
	Entry *ci.AuditEntry
}

// AuditPiece returns the oldest segment of the audit log, which is archived as a unit, or nil if it is not full yet.
// The log is append-only, so every member returns the same segment until it is archived.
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

// AuditEntries returns the number of audit entries in the state and in the archive.
func (v *View) AuditEntries() (here int, gone uint64) { return v.t.audit.len(), v.t.meta.AuditGone }
