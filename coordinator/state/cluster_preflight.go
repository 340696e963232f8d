package state

import "github.com/slipway-ci/slipway/shared/ci"

func init() { addOp[RecordPreflight](6) }

// RecordPreflight audits that the holder of a coordinator's join token has received credentials
// for the installer's checks, which does not use up the token.
type RecordPreflight struct {
	Token string // its id
	From  string // the caller's address
}

// Name returns "node.preflight".
func (*RecordPreflight) Name() string { return "node.preflight" }

func (o *RecordPreflight) apply(x *tx) error {
	x.record(ci.AuditEntry{Before: "join token " + o.Token, After: "received the keys of the bucket and of gossip", Reason: "from " + o.From}, true)
	return nil
}
