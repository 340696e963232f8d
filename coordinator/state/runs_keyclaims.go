package state

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// claimLevel is the level from which an idempotency key records its API request.
const claimLevel = 8

func init() { addOp[ClaimKey](claimLevel) }

// KeyedRequest identifies the API request that has used an idempotency key.
type KeyedRequest struct {
	Digest string
	// Caller and Workflow are set if it created a run. Workflow is the hash at that time, before any upload of steps.
	Caller   string `json:",omitempty"`
	Workflow string `json:",omitempty"`
}

// RequestOfKey returns the request that has created a run with the key, or nil if that is unknown.
func RequestOfKey(v *View, tenant ci.TenantID, key string) *KeyedRequest {
	row, _ := v.t.keys.get(keyID{tenant, key})
	return row.Request
}

// ClaimKey binds an idempotency key to a request, for a call whose own ops cannot compare it. A key that is bound
// to a different request is a ci.Conflict.
type ClaimKey struct {
	Tenant ci.TenantID
	// Scope names the calls that share their keys.
	Scope  string
	Key    string
	Digest string
	// Call differs between repeats of the request.
	Call string
	// Release frees the key after a refusal, unless another call has claimed it too.
	Release bool `json:",omitempty"`
}

// Name returns "key.claim".
func (*ClaimKey) Name() string { return "key.claim" }

func (o *ClaimKey) apply(x *tx) error {
	if strings.Contains(string(o.Tenant), sep) {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Tenant)
	}
	sum := sha256.Sum256([]byte(o.Scope + sep + o.Key))
	id := keyID{o.Tenant, "claim/" + hex.EncodeToString(sum[:16])}
	row, claimed := x.t.keys.get(id)
	switch {
	case o.Release:
		if claimed && row.Object == o.Call {
			x.t.keys.delete(id)
		}
		return nil
	case !claimed:
		row = keyRow{Tenant: id.Tenant, Key: id.Key, Op: x.op, Object: o.Call, At: x.stamp.Cluster, Said: o.Digest}
	case row.Said != o.Digest:
		return KeyReused(o.Key)
	default:
		row.Object = "" // either call may take effect
	}
	x.t.keys.put(id, row)
	return nil
}

// KeyReused returns the error for an idempotency key that belongs to a different request.
func KeyReused(key string) error {
	return ci.FieldErrorf(ci.Conflict, "idempotency_key",
		"cannot use the idempotency key %q: it was used for a different request; use a new key", ci.Cut(key, maxKey))
}
