package state

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A released coordinator stores no hashes, so none may exist before the op that it never sees.
func TestAuditChainStartsOnlyWithItsOp(t *testing.T) {
	w := newWorld(t)
	entries := func() (all []*ci.AuditEntry) {
		w.s.View().AuditAsc(func(_ AuditKey, e *ci.AuditEntry) bool { all = append(all, e); return true })
		return all
	}
	w.must(&RecordRefusal{Action: "before"})
	before := entries()
	if Needs(&StartAuditChain{}) != 3 {
		t.Error("the op can reach a released coordinator")
	}
	w.fails(&StartAuditChain{Gone: auditPiece}, ci.Conflict)
	link := ci.AuditLink{Seq: 7, Hash: "archived"}
	w.must(&StartAuditChain{Archived: link})
	w.mustNotChange(&StartAuditChain{})
	w.must(&RecordRefusal{Action: "after"})
	for _, e := range before {
		if e.Seq != 0 || e.Prev != "" || e.Hash != "" {
			t.Errorf("an entry of the earlier view has chain fields: %+v", e)
		}
	}
	for _, e := range entries() {
		want := *e
		if link = link.Append(&want); *e != want {
			t.Errorf("got %+v, want %+v", e, want)
		}
	}
	if head, _ := w.s.View().AuditHead(); head != link || head.Seq <= 7+uint64(len(before)) {
		t.Errorf("the head is %v, and the last entry %v", head, link)
	}
}
