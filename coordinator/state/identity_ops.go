package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// SetQuota replaces a tenant's quota.
type SetQuota struct {
	Tenant    ci.TenantID
	MaxQueued int // steps that may wait at once; 0 is the cluster's default
}

// CreatePool adds a pool. Whose it is never changes, so that an agent may keep it
// on its disk.
type CreatePool struct{ Pool ci.Pool }

// RemovePool removes a pool that no agent and no join token is in.
type RemovePool struct{ Pool string }

// CreateJoinToken adds a join token that lasts for TTL of cluster time.
type CreateJoinToken struct {
	Token ci.JoinToken
	TTL   time.Duration
}

// RevokeJoinToken removes a join token. Who joined with it stays.
type RevokeJoinToken struct{ ID ci.TokenID }

// AdmitNode lets a node in that showed a join token. The caller fills the node's
// ID, Role, Name and Key, the token gives the rest. The same key with the same
// token again changes nothing: the caller finds the node by View.NodeByKey, for
// its ID may be an earlier one.
type AdmitNode struct {
	Node ci.Node
	Hash string // of the token's secret
}

// RemoveNode closes the door to a node for ever. An agent gets no steps from then
// on; those that it has are lost after their lost_after, for nobody can ask the
// agent whether they have ended.
type RemoveNode struct {
	ID   string
	Role ci.NodeRole
	Note string
}

// RecordRefusal audits that somebody was refused. Who proposes it sees to it that
// there are not many.
type RecordRefusal struct {
	Action    string // what was tried: node.admit, token.use
	Principal string // who tried, as far as that is known
	Reason    string
}

// Name returns "tenant.quota".
func (*SetQuota) Name() string { return "tenant.quota" }

// Name returns "pool.create".
func (*CreatePool) Name() string { return "pool.create" }

// Name returns "pool.remove".
func (*RemovePool) Name() string { return "pool.remove" }

// Name returns "join.create".
func (*CreateJoinToken) Name() string { return "join.create" }

// Name returns "join.revoke".
func (*RevokeJoinToken) Name() string { return "join.revoke" }

// Name returns "node.admit".
func (*AdmitNode) Name() string { return "node.admit" }

// Name returns "node.remove".
func (*RemoveNode) Name() string { return "node.remove" }

// Name returns "refusal.record".
func (*RecordRefusal) Name() string { return "refusal.record" }
