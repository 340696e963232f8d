package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// SetQuota replaces a tenant's quota.
type SetQuota struct {
	Tenant    ci.TenantID
	MaxQueued int // maximum number of waiting steps; 0 is the cluster's default
}

// CreatePool adds a pool. Its tenant never changes, so agents may cache that on disk.
type CreatePool struct{ Pool ci.Pool }

// RemovePool removes a pool that no agent, join token, environment or scaling group uses.
type RemovePool struct{ Pool string }

// CreateJoinToken adds a join token that lasts for TTL of cluster time.
type CreateJoinToken struct {
	Token ci.JoinToken
	TTL   time.Duration
}

// RevokeJoinToken removes a join token. Nodes that joined with it keep their access.
type RevokeJoinToken struct{ ID ci.TokenID }

// AdmitNode admits a node that presented a join token. The caller sets the node's ID, Role, Name and Key, and the
// token supplies the rest. Repeating it with the same key and token changes nothing. The caller must look the node up
// with View.NodeByKey, because it may have the ID of an earlier try.
type AdmitNode struct {
	Node ci.Node
	Hash string // of the token's secret
}

// RemoveNode permanently revokes a node's access. A removed agent gets no more steps. Its attempts are lost after
// their lost_after, because the agent can no longer report whether they have finished.
type RemoveNode struct {
	ID   string
	Role ci.NodeRole
	Note string
}

// RecordRefusal audits a refused request. The proposer must rate-limit it.
type RecordRefusal struct {
	Action    string // what was tried: node.admit, token.use
	Principal string // the caller, if known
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
