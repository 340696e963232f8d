package state

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// After a recovery, lost members cannot return, no epoch or fence is reused, and running attempts continue.
func TestRecover(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("r1", def("runs"))
	w.drive("r1", "runs", ci.AttemptRunning)
	before := w.s.View()
	if err := w.s.Recover(before.Index()+5, []string{"c2", "c3"}, w.stamp()); err != nil {
		t.Fatal(err)
	}
	v := w.s.View()
	switch {
	case v.Removed("c2") == nil || v.Removed("c3") == nil:
		t.Error("a lost coordinator may come back")
	case v.Cluster().Epoch != 2 || v.Index() != before.Index()+5 || v.Fence() != before.Fence()+restoredFences:
		t.Errorf("epoch %d, index %d, fence %d", v.Cluster().Epoch, v.Index(), v.Fence())
	case v.Stamp().Cluster != before.Stamp().Cluster:
		t.Error("cluster time has moved, though nobody led")
	case v.Run("r1").Step("runs").Last().State != ci.AttemptRunning:
		t.Error("what ran does not any more")
	}
	found := false
	v.AuditDesc(AuditKey{}, func(_ AuditKey, e *ci.AuditEntry) bool {
		found = e.Action == "cluster.recover" && e.Before != "" && e.After == "epoch 2"
		return false
	})
	if !found {
		t.Error("the audit does not say that the cluster was recovered")
	}
	if err := checkDerived(v); err != nil {
		t.Error(err)
	}
}
