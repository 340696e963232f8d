package state

import (
	"cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[PutDataKeys](3) }

// DataKeysTable names the data keys in Changes.Tables.
const DataKeysTable = "datakey"

// Data keys survive a restore: the current wrapping key must open those of an
// older snapshot, and archived runs may refer to newer ones.
var dataKeyTable = register(tableSpec[string, *ci.DataKey]{
	name: DataKeysTable, field: func(t *tables) **table[string, *ci.DataKey] { return &t.dataKeys },
	less: cmp.Less[string], key: func(k *ci.DataKey) string { return k.ID },
	watched: true, survivesRestore: true,
})

// PutDataKeys adds data keys, or replaces them by rewrapped ones.
type PutDataKeys struct {
	Keys []ci.DataKey
	// Rotated, on the last command of a rotation, is the ID of the new wrapping
	// key, for the audit log.
	Rotated string
}

// Name returns "secret.keys".
func (*PutDataKeys) Name() string { return "secret.keys" }

func (o *PutDataKeys) apply(x *tx) error {
	for _, k := range o.Keys {
		if err := checkID("data key", k.ID); err != nil {
			return err
		}
	}
	for _, k := range o.Keys {
		x.t.dataKeys.put(k.ID, &k)
	}
	if o.Rotated != "" {
		x.record(ci.AuditEntry{Action: "secret.rotate_key", After: "wrapping key " + o.Rotated}, true)
	}
	return nil
}

// DataKey returns a data key, or nil.
func (v *View) DataKey(id string) *ci.DataKey {
	k, _ := v.t.dataKeys.get(id)
	return k
}

// DataKeys returns all data keys by ID.
func (v *View) DataKeys() []*ci.DataKey {
	keys := make([]*ci.DataKey, 0, v.t.dataKeys.len())
	v.t.dataKeys.scan(func(_ string, k *ci.DataKey) bool { keys = append(keys, k); return true })
	return keys
}
