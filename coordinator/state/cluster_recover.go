package state

import (
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Recover makes the state that of a cluster whose other coordinators are lost for
// good: they may never come back, and epoch and fence go on above all that they may
// have given out after the last entry that is here. What agents run stays theirs. It
// is applied like the entry of the given index, and not in the log.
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
	s.publish() // what a panic within an op would go back to
	for _, err := range s.Apply(index, e) {
		if err != nil {
			return ci.Errorf(ci.Internal, "cannot recover the state: %w", err)
		}
	}
	return nil
}

// recovered is the part of a recovery that only the audit knows.
type recovered struct{ before, after string }

// Name returns "cluster.recover".
func (*recovered) Name() string { return "cluster.recover" }

func (o *recovered) apply(x *tx) error {
	x.record(ci.AuditEntry{Before: o.before, After: o.after}, true)
	return nil
}
