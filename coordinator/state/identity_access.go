package state

import "github.com/slipway-ci/slipway/shared/ci"

func init() { addOp[RecordAccess](4) }

// RecordAccess audits a call that changes nothing but reads the data of all tenants.
type RecordAccess struct {
	Action string // audit.export, snapshot.save
}

// Name returns "audit.access".
func (*RecordAccess) Name() string { return "audit.access" }

func (o *RecordAccess) apply(x *tx) error {
	x.record(ci.AuditEntry{Action: ci.Cut(o.Action, MaxRefusal), After: "requested"}, true)
	return nil
}
