package state

import "github.com/slipway-ci/slipway/shared/ci"

// ArchiveRuns deletes finished runs whose records are in the bucket. It skips a run that has changed since its record
// was written.
type ArchiveRuns struct{ Runs []ArchivedRun }

// ArchivedRun identifies the version of a run that its archive record holds.
type ArchivedRun struct {
	ID    ci.RunID
	Index uint64 // ci.Run.Index
}

// RestoreRun carries one part of an archived run's record, and unarchives the run once all parts have arrived.
// ReturnRun creates these ops. It does nothing if the run is in the state. It refuses a record older than the run's
// latest one, which would lose the later changes.
type RestoreRun struct {
	Run         ci.RunID
	Index       uint64 // of the run in its record
	Part, Parts int    // 0 <= Part < Parts
	Data        []byte
	// Level is the log level that the packed run needs. It is not stored.
	Level int `cbor:"-"`
}

// ArchiveAudit deletes the oldest segment of the audit log, which ends with To and is in the bucket. See
// View.AuditPiece.
type ArchiveAudit struct{ To AuditKey }

// DropWorkflows deletes unused workflows before they expire. See View.IdleWorkflows.
type DropWorkflows struct{ Hashes []string }

// Name returns "workflow.drop".
func (*DropWorkflows) Name() string { return "workflow.drop" }

// Name returns "run.archive".
func (*ArchiveRuns) Name() string { return "run.archive" }

// Name returns "run.restore".
func (*RestoreRun) Name() string { return "run.restore" }

// Name returns "audit.archive".
func (*ArchiveAudit) Name() string { return "audit.archive" }
