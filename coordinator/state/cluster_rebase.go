package state

import (
	"bytes"
	"fmt"
	"io"

	"github.com/slipway-ci/slipway/shared/ci"
)

// restoredFences is added to the fence counter at a restore, so that no fence issued after the snapshot is reused.
const restoredFences = 1 << 32

// entriesPerEpoch is more than a cluster writes in twenty years at 100 entries a second.
const entriesPerEpoch = 1 << 36

// FirstIndex returns the index at which an epoch starts if the end of the previous log is unknown. Clients hold
// indexes of that log as cursors, and would miss events if those were used again.
func FirstIndex(epoch uint64) uint64 { return (epoch - 1) * entriesPerEpoch }

// Rebased describes a snapshot and the result of restoring it.
type Rebased struct {
	Cluster string
	Index   uint64 // at which the snapshot was taken
	Epoch   uint64 // the new one
	Lost    int    // attempts that agents held in the restored runs
}

// Rebase reads an earlier snapshot of this cluster, and returns it as the state that follows v. The epoch, fence and
// index continue from the higher of the two values, and the current nodes and pools are kept.
//
// Attempts that agents hold in the restored runs are marked lost, and restoreRuns decides which runs
// continue. An unreadable snapshot, or one of another cluster, is ci.Invalid.
func (v *View) Rebase(r io.Reader, by ci.Actor, stamp Stamp) (Snapshot, Rebased, error) {
	s := New()
	if err := s.Restore(r); err != nil {
		return Snapshot{}, Rebased{}, ci.Errorf(ci.Invalid, "cannot restore: %w", err)
	}
	now, old := v.t.meta, &s.t.meta
	info := Rebased{Cluster: old.Cluster.ID, Index: old.Index, Epoch: max(now.Cluster.Epoch, old.Cluster.Epoch) + 1}
	if old.Cluster.ID != now.Cluster.ID {
		return Snapshot{}, info, ci.Errorf(ci.Invalid,
			"cannot restore: the snapshot is of cluster %s, and this is %s; start coordinators with the secret file of that cluster", old.Cluster.ID, now.Cluster.ID)
	}
	old.Cluster.Epoch = info.Epoch
	old.Fence = max(now.Fence, old.Fence) + restoredFences
	s.t.clusterKeys = v.t.clusterKeys // nodes hold the current keys
	old.Upgrade = now.Upgrade         // and run the current version
	if v.t.level.Level > s.t.level.Level {
		s.t.level = v.t.level
	}
	// Cluster time continues from the snapshot's, because the snapshot's deadlines refer to it.
	e := Entry{Stamp: Stamp{Wall: stamp.Wall, Cluster: old.Stamp.Cluster}}
	e.Commands, info.Lost = v.restoreRuns(s.View(), by)
	e.Commands = append(e.Commands, Command{Actor: by, Op: &rebased{
		before: fmt.Sprintf("epoch %d, index %d", now.Cluster.Epoch, now.Index),
		after:  fmt.Sprintf("epoch %d, of index %d", info.Epoch, info.Index),
		from:   v,
	}})
	index := max(now.Index, old.Index) + 1
	if !s.t.sameCluster(v) {
		index = max(index, FirstIndex(info.Epoch))
	}
	for _, err := range s.Apply(index, e) {
		if err != nil {
			return Snapshot{}, info, ci.Errorf(ci.Internal, "cannot restore: %w", err)
		}
	}
	return s.Snapshot(), info, nil
}

// sameCluster reports whether t is a snapshot of now's cluster. A new cluster has the ID of the lost one, but another
// seed.
func (t *tables) sameCluster(now *View) bool {
	return bytes.Equal(t.meta.Cluster.Seed, now.Cluster().Seed)
}

// rebased is the part of a restore that is applied like an op. It never enters the log: the resulting snapshot
// carries its effects.
type rebased struct {
	before, after string
	from          *View
}

// Name returns "cluster.restore".
func (*rebased) Name() string { return "cluster.restore" }

// apply carries over the state that must survive a restore, and audits the restore.
func (o *rebased) apply(x *tx) error {
	x.rec.without(func() {
		for _, r := range tableSpecs {
			r.carryOver(x.t, &o.from.t)
		}
	})
	sameCluster := x.t.sameCluster(o.from)
	x.rewindSessions(o.from)
	x.t.keepRunCounters(&o.from.t)
	x.t.keepTombstones(&o.from.t, sameCluster)
	if now := &o.from.t; now.services.len() > 0 || sameCluster && now.environments.len() > 0 {
		x.rec.without(func() { x.t.keepHosting(now) })
	} else {
		x.doubtHosting()
	}
	x.keepRevocations(o.from, sameCluster)
	x.retireSingleUse()
	x.record(ci.AuditEntry{Before: o.before, After: o.after}, true)
	return nil
}

// rewindSessions keeps each agent's session number at or below the one that the agent has. A new
// cluster counts from 1 again, and an agent that finds a later session exits as superseded.
func (x *tx) rewindSessions(now *View) {
	for _, saved := range rowsOf(x.t.agents) {
		a := *saved
		a.Incarnation = 1
		if current := now.Agent(a.ID); current != nil {
			a.Incarnation = min(saved.Incarnation, current.Incarnation)
		}
		x.t.agents.put(a.ID, &a)
	}
}
