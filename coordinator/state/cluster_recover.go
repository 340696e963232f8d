package state

import (
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Recover adapts the state to the permanent loss of the given coordinators. It removes them, and raises the epoch and
// fence above any that they may have issued after the last local entry. Agents keep their attempts. The change is
// applied as the entry at index, but is not written to the log.
func (s *Store) Recover(index uint64, lost []string, stamp Stamp) error {
	m := &s.t.meta
	before := fmt.Sprintf("epoch %d, index %d", m.Cluster.Epoch, m.Index)
	m.Cluster.Epoch++
	m.Fence += restoredFences
	e := Entry{Stamp: Stamp{Wall: stamp.Wall, Cluster: m.Stamp.Cluster}}
	for _, id := range lost {
		e.Commands = append(e.Commands, Command{Actor: ci.System, Op: &RemoveNode{
			ID: id, Role: ci.NodeCoordinator, Note: "lost for good when the cluster was recovered",
		}})
	}
	e.Commands = append(e.Commands, Command{Actor: ci.System, Op: &recovered{
		before: before, after: fmt.Sprintf("epoch %d", m.Cluster.Epoch),
	}})
	s.publish() // the state to roll back to if an op panics
	for _, err := range s.Apply(index, e) {
		if err != nil {
			return ci.Errorf(ci.Internal, "cannot recover the state: %w", err)
		}
	}
	return nil
}

// recovered writes the audit entry of a recovery.
type recovered struct{ before, after string }

// Name returns "cluster.recover".
func (*recovered) Name() string { return "cluster.recover" }

func (o *recovered) apply(x *tx) error {
	x.record(ci.AuditEntry{Before: o.before, After: o.after}, true)
	return nil
}
