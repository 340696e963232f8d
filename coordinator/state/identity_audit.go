package state

import "github.com/slipway-ci/slipway/shared/ci"

// AuditKey is the position of an audit entry: the index of the log entry that created it, and a sequence number
// within that, from 0.
type AuditKey struct {
	Index uint64
	N     int
}

// Before reports whether k comes before o.
func (k AuditKey) Before(o AuditKey) bool {
	if k.Index != o.Index {
		return k.Index < o.Index
	}
	return k.N < o.N
}

// maxAudited bounds each text of an audit entry, in bytes: a retry may name 2,000 steps.
const maxAudited = 4 << 10

// record adds an audit entry if the command's actor is a user or an API token. With force, it does so for any actor.
func (x *tx) record(e ci.AuditEntry, force bool) {
	if !force && !x.actor.Person() {
		return
	}
	e.Index, e.At, e.Actor = x.index, x.stamp.Wall, x.actor
	e.Before, e.After, e.Reason = ci.Cut(e.Before, maxAudited), ci.Cut(e.After, maxAudited), ci.Cut(e.Reason, maxAudited)
	if e.Action == "" {
		e.Action = x.op
	}
	x.chain(&e)
	x.t.audit.put(AuditKey{x.index, x.audits}, &e)
	x.audits++
}
