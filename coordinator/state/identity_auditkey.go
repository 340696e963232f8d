package state

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[SetAuditSigningKey](4) }

// SeedSize is the length of a new cluster's seed. The releases created shorter seeds, and derived
// the audit signing key from them. The length marks a cluster that never did so without needing
// a log level, which a cluster does not have at its first entry.
const SeedSize = 48

// AuditSigningKey is the key that signs audit checkpoints.
type AuditSigningKey struct {
	PublicKey string
	// Private is encrypted, so a snapshot alone does not reveal it.
	Private ci.Sealed
	// Index is that of the log entry that set the key.
	Index uint64
	// Retired has the public keys that this one replaced, except the derived one.
	Retired []string
	// Restored means that the key came from a snapshot, and may have been retired after it.
	Restored bool
}

// AuditSigningKeyOf returns the stored key, or nil. Without one, derived reports whether the
// cluster signs with the key from its seed; if not, it has no key yet.
func AuditSigningKeyOf(v *View) (key *AuditSigningKey, derived bool) {
	m := &v.t.meta
	return m.AuditSigningKey, m.AuditSigningKey == nil && len(m.Cluster.Seed) < SeedSize
}

// SetAuditSigningKey replaces the audit signing key, and discards the previous private key.
type SetAuditSigningKey struct {
	PublicKey string
	Private   ci.Sealed
	// First changes nothing if a key is stored.
	First bool
	// Derived is the derived public key if it is in use, for the audit log.
	Derived string
}

// Name returns "audit.key".
func (*SetAuditSigningKey) Name() string { return "audit.key" }

func (o *SetAuditSigningKey) apply(x *tx) error {
	if _, ok := x.t.dataKeys.get(o.Private.Key); !ok || o.PublicKey == "" {
		return ci.Errorf(ci.Invalid, "cannot set the audit signing key: its public key or its data key is missing")
	}
	key := AuditSigningKey{PublicKey: o.PublicKey, Private: o.Private, Index: x.index}
	before := o.Derived
	if old := x.t.meta.AuditSigningKey; old != nil {
		if o.First || old.PublicKey == o.PublicKey || slices.Contains(old.Retired, o.PublicKey) {
			return nil
		}
		key.Retired, before = append(slices.Clone(old.Retired), old.PublicKey), old.PublicKey
	}
	x.t.meta.AuditSigningKey = &key
	x.record(ci.AuditEntry{Before: before, After: key.PublicKey}, true)
	return nil
}

// keepAuditSigningKey keeps a restore from bringing a retired key back. Data keys survive a
// restore, so the current key stays readable.
func (x *tx) keepAuditSigningKey(now *View) {
	var key AuditSigningKey
	switch saved, current := x.t.meta.AuditSigningKey, now.t.meta.AuditSigningKey; {
	case current != nil:
		key = *current
		if saved != nil {
			all := slices.Concat(current.Retired, saved.Retired, []string{saved.PublicKey})
			slices.Sort(all)
			key.Retired = slices.DeleteFunc(slices.Compact(all), func(k string) bool { return k == key.PublicKey })
		}
	case saved != nil:
		key = *saved
		key.Restored = true
	default:
		return
	}
	x.t.meta.AuditSigningKey = &key
}
