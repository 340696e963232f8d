package state

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// KeyPhase is how far the replacement of a key has come. Each phase begins when all
// nodes have done what the one before asked of them.
type KeyPhase string

// The phases. At rest there is nothing to do.
const (
	KeyRest    KeyPhase = ""
	KeyInstall KeyPhase = "install" // all nodes accept the new key, and use the old one
	KeyUse     KeyPhase = "use"     // all use the new one, and accept the old
	KeyRemove  KeyPhase = "remove"  // all forget the old one
)

// What is replaced.
const (
	KeyGossip    = "gossip key"
	KeyAuthority = "certificate authority"
)

// Keys are the secrets of the cluster, once a part of one was ever replaced: its
// authority and the key of its gossip. They are sealed: who holds the authority that
// nodes have in the phase before can open them, and nobody else.
type Keys struct {
	Revision uint64 // grows with every change of what nodes have to know
	What     string
	Phase    KeyPhase
	Since    ci.ClusterTime // when the phase began
	Now      []byte         // in use
	Other    []byte         // also accepted; nil for none
	Final    []byte         // Now of the last phase, sealed for those who have the new authority; nil from then on
}

// RotateKeys begins to replace a secret. Have is the revision of who proposes it.
type RotateKeys struct {
	What            string
	Have            uint64
	Old, New, Final []byte // sealed; see Keys
}

// AdvanceKeys begins the next phase, once all nodes have the keys of a revision.
// Another phase than the present one changes nothing.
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

// Keys returns the secrets of the cluster; their revision is 0 while nodes have those
// that they began with.
func (v *View) Keys() Keys { return v.t.clusterKeys }

// AbsentAgents names the agents that do not answer while the present phase waits for
// them, too: a certificate of the old authority is all that they have.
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
