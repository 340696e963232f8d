package state

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// KeyPhase is the phase of a key rotation. Each phase begins when all nodes have completed the previous one.
type KeyPhase string

// The phases. KeyRest means that no rotation is in progress.
const (
	KeyRest    KeyPhase = ""
	KeyInstall KeyPhase = "install" // all nodes accept the new key, and use the old one
	KeyUse     KeyPhase = "use"     // all nodes use the new key, and accept the old one
	KeyRemove  KeyPhase = "remove"  // all nodes discard the old key
)

// The keys that can be rotated.
const (
	KeyGossip    = "gossip key"
	KeyAuthority = "certificate authority"
)

// Keys holds the cluster's CA and gossip key, from their first rotation on. They are encrypted so that only a holder
// of the previous phase's CA can decrypt them.
type Keys struct {
	Revision uint64 // increases with every change that nodes must pick up
	What     string
	Phase    KeyPhase
	Since    ci.ClusterTime // when the phase began
	Now      []byte         // in use
	Other    []byte         // also accepted; nil for none
	Final    []byte         // Now for the last phase, encrypted for holders of the new CA; nil once that phase begins
}

// RotateKeys starts a key rotation. Have is the revision of the proposer's keys.
type RotateKeys struct {
	What            string
	Have            uint64
	Old, New, Final []byte // sealed; see Keys
}

// AdvanceKeys begins the next phase, once all nodes have the keys of a revision. It does nothing unless Revision and
// Phase are the current ones.
type AdvanceKeys struct {
	Revision uint64
	Phase    KeyPhase
}

// Name returns "keys.rotate".
func (*RotateKeys) Name() string { return "keys.rotate" }

// Name returns "keys.advance".
func (*AdvanceKeys) Name() string { return "keys.advance" }

// maxSealed bounds a sealed secret, in bytes.
const maxSealed = 16 << 10

func (o *RotateKeys) apply(x *tx) error {
	k := x.t.clusterKeys
	if o.What != KeyGossip && o.What != KeyAuthority {
		return ci.Errorf(ci.Invalid, "cannot replace a %q: there is no such key", o.What)
	}
	if k.Phase != KeyRest {
		return ci.Errorf(ci.Conflict, "the %s is already being replaced; `slipway cluster status` shows the progress", k.What)
	}
	for _, sealed := range [][]byte{o.Old, o.New, o.Final} {
		if len(sealed) == 0 || len(sealed) > maxSealed {
			return ci.Errorf(ci.Invalid, "cannot replace the %s: a secret is missing, or too long", o.What)
		}
	}
	x.setKeys(Keys{
		Revision: max(k.Revision, o.Have) + 1, What: o.What, Phase: KeyInstall,
		Now: slices.Clone(o.Old), Other: slices.Clone(o.New), Final: slices.Clone(o.Final),
	})
	x.record(ci.AuditEntry{After: o.What}, true)
	return nil
}

func (o *AdvanceKeys) apply(x *tx) error {
	k := x.t.clusterKeys
	if k.Revision != o.Revision || k.Phase != o.Phase {
		return nil
	}
	switch k.Phase {
	case KeyInstall:
		k.Revision, k.Phase, k.Now, k.Other = k.Revision+1, KeyUse, k.Other, k.Now
	case KeyUse:
		k.Revision, k.Phase, k.Now, k.Other, k.Final = k.Revision+1, KeyRemove, k.Final, nil, nil
	case KeyRemove:
		k.Phase = KeyRest
	case KeyRest:
		return nil
	}
	x.setKeys(k)
	return nil
}

func (x *tx) setKeys(k Keys) {
	k.Since = x.stamp.Cluster
	x.t.clusterKeys = k
	x.changes.all = true
}

// Keys returns the cluster's keys. Their revision is 0 until the first rotation.
func (v *View) Keys() Keys { return v.t.clusterKeys }

// AbsentAgents returns the names of the unreachable agents that hold up a CA rotation, because they have only a
// certificate from the old CA.
func (v *View) AbsentAgents() (names []string) {
	if v.t.clusterKeys.What != KeyAuthority || v.t.clusterKeys.Phase != KeyUse {
		return nil
	}
	v.t.agents.scan(func(_ ci.AgentID, a *ci.Agent) bool {
		if a.State == ci.AgentSilent {
			names = append(names, a.Name)
		}
		return true
	})
	return names
}
