package state

import "github.com/slipway-ci/slipway/shared/ci"

func init() { addOp[RecordBackupDownload](4) }

// RecordBackupDownload writes the audit entry of a backup that is about to be downloaded.
type RecordBackupDownload struct{ ID string }

// Name returns "backup.download".
func (*RecordBackupDownload) Name() string { return "backup.download" }

func (o *RecordBackupDownload) apply(x *tx) error {
	t := DataOf(x.view()).Transfer(o.ID)
	if !t.Good() {
		return ci.FieldErrorf(ci.NotFound, "id", "%s is not a complete backup; see `slipway volume backups`", o.ID)
	}
	x.record(ci.AuditEntry{Tenant: t.Tenant, After: describeTransfer(t)}, true)
	return nil
}
