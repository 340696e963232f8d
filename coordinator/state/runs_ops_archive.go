package state

import "github.com/slipway-ci/slipway/shared/ci"

// ArchiveRuns drops runs that are over and whose records lie in the bucket. One
// that has changed since its record was made stays.
type ArchiveRuns struct{ Runs []ArchivedRun }

// ArchivedRun is a run as its record has it.
type ArchivedRun struct {
	ID    ci.RunID
	Index uint64 // ci.Run.Index
}

// RestoreRun brings one part of an archived run's record back; with the last one
// the run is there again. ReturnRun makes the ops. Where the run never left, or is
// back already, nothing is done. A record that is older than the one by which the
// run left is refused: what came after it would be forgotten.
type RestoreRun struct {
	Run         ci.RunID
	Index       uint64 // of the run in its record
	Part, Parts int    // 0 <= Part < Parts
	Data        []byte
	// Level is the log level that the packed run needs. It is not stored.
	Level int `cbor:"-"`
}

// ArchiveAudit drops the oldest piece of the audit, which ends with To and lies in
// the bucket. See View.AuditPiece.
type ArchiveAudit struct{ To AuditKey }

// DropWorkflows drops workflows that no run uses, before their hour is over. See
// View.IdleWorkflows.
type DropWorkflows struct{ Hashes []string }

// Name returns "workflow.drop".
func (*DropWorkflows) Name() string { return "workflow.drop" }

// Name returns "run.archive".
func (*ArchiveRuns) Name() string { return "run.archive" }

// Name returns "run.restore".
func (*RestoreRun) Name() string { return "run.restore" }

// Name returns "audit.archive".
func (*ArchiveAudit) Name() string { return "audit.archive" }
