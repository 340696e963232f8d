package state

import "github.com/slipway-ci/slipway/shared/ci"

func init() { addOp[StartAuditChain](auditChainLevel) }

// auditChainLevel is the log level that StartAuditChain needs.
const auditChainLevel = 3

// StartAuditChain links the existing audit entries and has record link every later one. It is
// an op of its own because released coordinators apply the same log and store no hashes.
type StartAuditChain struct {
	// Archived is the end of the chain over the entries in the bucket.
	Archived ci.AuditLink
	// Gone is how many entries had been archived when the proposer read them.
	Gone uint64
}

// Name returns "audit.chain".
func (*StartAuditChain) Name() string { return "audit.chain" }

func (o *StartAuditChain) apply(x *tx) error {
	if x.t.meta.AuditChain != nil {
		return nil
	}
	if o.Gone != x.t.meta.AuditGone {
		return ci.Errorf(ci.Conflict, "cannot start the audit chain: more entries were archived meanwhile; try again")
	}
	rows := make([]AuditRow, 0, x.t.audit.len())
	x.t.audit.scan(func(k AuditKey, e *ci.AuditEntry) bool {
		rows = append(rows, AuditRow{k, e})
		return true
	})
	head := o.Archived
	for _, row := range rows {
		e := *row.Entry
		head = head.Append(&e)
		x.t.audit.put(row.Key, &e)
	}
	x.t.meta.AuditChain = &head
	x.record(ci.AuditEntry{}, false)
	return nil
}

// chain links a new entry, once the chain has started.
func (x *tx) chain(e *ci.AuditEntry) {
	if head := x.t.meta.AuditChain; head != nil {
		next := head.Append(e)
		x.t.meta.AuditChain = &next
	}
}

// AuditHead returns the end of the audit chain, or false if the chain has not started.
func (v *View) AuditHead() (ci.AuditLink, bool) {
	if head := v.t.meta.AuditChain; head != nil {
		return *head, true
	}
	return ci.AuditLink{}, false
}

// AuditAsc calls fn for each audit entry in the state, from the oldest, until it returns false.
func (v *View) AuditAsc(fn func(AuditKey, *ci.AuditEntry) bool) { v.t.audit.scan(fn) }
