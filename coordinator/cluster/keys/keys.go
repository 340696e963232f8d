// Package keys rotates the gossip key and the cluster CA.
//
// A rotation has phases (state.KeyPhase). The leader starts the next phase once all
// nodes have the secrets of the previous one. Coordinators read the secrets from the
// state. Agents receive them as new node credentials over their mutual TLS connection,
// so a node that was offline recovers whichever gossip key it has.
package keys

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

const (
	secretLabel   = "cluster secret"
	checkInterval = time.Second
	// defaultDeadAfter is how long a phase waits for unreachable nodes when
	// membership.dead_after is not set.
	defaultDeadAfter = 5 * time.Minute
)

// Ring holds this node's gossip keys and their revision.
type Ring struct {
	mu         sync.Mutex
	revision   uint64
	key, other []byte
}

// Get returns the revision, the primary key and, during a rotation, the secondary key.
func (r *Ring) Get() (revision uint64, key, other []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.revision, r.key, r.other
}

// Set replaces the keys.
func (r *Ring) Set(revision uint64, key, other []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.revision, r.key, r.other = revision, key, other
}

// Cluster is this node's view of the other coordinators.
type Cluster interface {
	state.Proposer
	Now() ci.ClusterTime
	// Behind lists the nodes without a revision: coordinators that answer, and all others.
	Behind(ctx context.Context, revision uint64) (answering, others []string)
}

// FirstToken replaces the cluster's first admin token, which derives from the CA key.
type FirstToken interface {
	RenewFirstToken(ctx context.Context, old, next *pki.Authority) error
	RevokeFirstToken(ctx context.Context, old *pki.Authority) error
}

// Rotator takes part in rotations on one coordinator.
type Rotator struct {
	Ring      *Ring
	Store     interface{ View() *state.View }
	Cluster   Cluster
	Authority *pki.Authority
	Token     FirstToken
	// Save writes a new cluster secret to disk. If it is nil, no rotation can start.
	Save func(*pki.Secret) error
	// UseGossip installs gossip keys, Reissue replaces this node's certificates, and
	// RenewAgents sends new credentials to connected agents that lack the revision.
	UseGossip   func(key, other []byte) error
	Reissue     func(context.Context) error
	RenewAgents func(ctx context.Context, revision uint64)
	// DeadAfter and SuspectAfter are the cluster's timeouts; 0 is the default.
	DeadAfter, SuspectAfter time.Duration
	// CertificateLife is the longest that a node certificate may still be valid.
	CertificateLife time.Duration
	Log             *slog.Logger
}

// Begin returns the op that starts rotating state.KeyGossip or state.KeyAuthority.
func (r *Rotator) Begin(what string) (*state.RotateKeys, error) {
	if r.Authority == nil || r.Save == nil {
		return nil, ci.Errorf(ci.Unsupported, "this fleet received its keys at startup: only a cluster of `slipway coordinator` can rotate them")
	}
	have, key, _ := r.Ring.Get()
	old := pki.Secret{Authority: r.Authority.Alone(), GossipKey: key}
	next := old
	var err error
	if what == state.KeyAuthority {
		if next.Authority, err = old.Authority.Successor(); err != nil {
			return nil, err
		}
	} else {
		next.GossipKey = pki.NewGossipKey()
	}
	final := pki.Secret{Authority: next.Authority.Alone(), GossipKey: next.GossipKey}
	op := &state.RotateKeys{What: what, Have: have}
	for _, s := range []struct {
		into   *[]byte
		secret pki.Secret
		by     *pki.Authority
	}{{&op.Old, old, old.Authority}, {&op.New, next, old.Authority}, {&op.Final, final, next.Authority}} {
		text, err := s.secret.Encode()
		if err != nil {
			return nil, err
		}
		if *s.into, err = s.by.Seal(secretLabel, text); err != nil {
			return nil, err
		}
	}
	return op, nil
}

// Follow keeps this node and its connected agents on the keys in the state, until ctx ends.
func (r *Rotator) Follow(ctx context.Context) error {
	logged := ""
	return lifecycle.Every(ctx, checkInterval, func() {
		if err := r.install(ctx); err != nil {
			if err.Error() == logged {
				return
			}
			logged = err.Error()
			r.Log.ErrorContext(ctx, "cannot install the cluster's new keys; if this node was offline during the rotation, give it the secret_file of another coordinator and restart it", "error", err)
			return
		}
		revision, _, _ := r.Ring.Get()
		r.RenewAgents(ctx, revision)
	})
}

func (r *Rotator) install(ctx context.Context) error {
	k := r.Store.View().Keys()
	if have, _, _ := r.Ring.Get(); k.Revision <= have {
		return nil
	}
	now, err := r.unseal(k.Now)
	if err != nil {
		return err
	}
	other := &pki.Secret{}
	if k.Other != nil {
		if other, err = r.unseal(k.Other); err != nil {
			return err
		}
	}
	// A node that has saved a revision does not install it again, so the token comes before that.
	if err := r.replaceToken(ctx, k, now.Authority, other.Authority); err != nil {
		return err
	}
	// Save first: a node that restarted with the old secret might be locked out. While the
	// write fails this node stays behind, and the rotation waits for it.
	now.Authority.Become(now.Authority, other.Authority)
	if r.Save != nil {
		if err := r.Save(&pki.Secret{Authority: now.Authority, GossipKey: now.GossipKey, Revision: k.Revision}); err != nil {
			return err
		}
	}
	if err := r.UseGossip(now.GossipKey, other.GossipKey); err != nil {
		return err
	}
	r.Authority.Become(now.Authority, other.Authority)
	if err := r.Reissue(ctx); err != nil {
		return err
	}
	r.Ring.Set(k.Revision, now.GossipKey, other.GossipKey)
	r.Log.Info("this node has the cluster's new keys", "replaced", k.What, "phase", string(k.Phase), "revision", k.Revision)
	return nil
}

// replaceToken revokes the old token one phase after it has added the new token, when the coordinators' token files
// have changed. A node that has missed the first phase does both.
func (r *Rotator) replaceToken(ctx context.Context, k state.Keys, inUse, other *pki.Authority) error {
	if k.What != state.KeyAuthority || other == nil {
		return nil
	}
	if k.Phase == state.KeyInstall {
		return r.Token.RenewFirstToken(ctx, inUse, other)
	}
	if err := r.Token.RenewFirstToken(ctx, other, inUse); err != nil {
		return err
	}
	return r.Token.RevokeFirstToken(ctx, other)
}

func (r *Rotator) unseal(sealed []byte) (*pki.Secret, error) {
	text, err := r.Authority.Unseal(secretLabel, sealed)
	if err != nil {
		return nil, err
	}
	return pki.ParseSecret(text)
}

// Lead starts each next phase once the nodes are ready for it. It runs on the leader.
func (r *Rotator) Lead(ctx context.Context) error {
	return lifecycle.Every(ctx, checkInterval, func() {
		k := r.Store.View().Keys()
		if k.Phase == state.KeyRest || r.mustWait(ctx, k) {
			return
		}
		op := &state.AdvanceKeys{Revision: k.Revision, Phase: k.Phase}
		if _, err := r.Cluster.Propose(ctx, state.Command{Actor: ci.System, Op: op}); err != nil {
			r.Log.InfoContext(ctx, "cannot continue the key rotation yet", "replaced", k.What, "phase", string(k.Phase), "error", err)
		}
	})
}

// mustWait reports whether a node holds up the current phase. A coordinator that answers
// but lacks the keys has a fault, so it does so indefinitely. Other nodes do so briefly,
// because they receive the keys when they reconnect. Dropping the old CA is the exception:
// a node with a certificate from it could never reconnect, so every node must have
// renewed, or have been offline until its certificate expired.
func (r *Rotator) mustWait(ctx context.Context, k state.Keys) bool {
	stuck, missing := r.Cluster.Behind(ctx, k.Revision)
	elapsed, timeout := time.Duration(r.Cluster.Now()-k.Since), cmp.Or(r.DeadAfter, defaultDeadAfter)
	if k.What == state.KeyAuthority && k.Phase == state.KeyUse {
		timeout = r.CertificateLife
		missing = append(missing, r.Store.View().AbsentAgents()...)
		// An agent that has just disconnected is not listed as absent yet.
		if elapsed < 2*cmp.Or(r.SuspectAfter, 10*time.Second) {
			return true
		}
	}
	return len(stuck) > 0 || len(missing) > 0 && elapsed < timeout
}
