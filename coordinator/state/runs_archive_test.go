package state

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// archive archives a run as the leader does, and returns its record.
func (w *world) archive(id ci.RunID) *ci.Run {
	w.t.Helper()
	r := w.s.View().Run(id)
	w.must(&ArchiveRuns{Runs: []ArchivedRun{{ID: id, Index: r.Index}}})
	if w.s.View().Run(id) != nil {
		w.t.Fatalf("run %s is still here", id)
	}
	return r
}

// unarchiveOps returns the ops that restore a record.
func (w *world) unarchiveOps(r *ci.Run) []Op {
	w.t.Helper()
	ops, err := ReturnRun(r)
	if err != nil {
		w.t.Fatal(err)
	}
	return ops
}

// An archived run is retried as if it had never been archived.
func TestArchivedRunComesBack(t *testing.T) {
	t.Parallel()
	w, stayed := finishedDiamond(t), finishedDiamond(t)
	record := w.archive("r1")
	v := w.s.View()
	if span, ok := v.Archived("default"); !ok || span != (Span{"r1", "r1"}) || v.Runs() != 0 || v.Finished() != 0 {
		t.Fatalf("%d runs, archived are %+v", v.Runs(), span)
	}
	w.fails(&RetryRun{Run: "r1", Mode: RetryFailed}, ci.NotFound)
	w.now += 2 * time.Hour // its workflow is dropped, too
	w.must(&Tick{})
	if w.s.View().Workflow(record.WorkflowHash) != nil {
		t.Fatal("nobody uses the workflow, and it is still here")
	}
	events := w.s.View().EventCount()
	for _, op := range w.unarchiveOps(record) {
		w.must(op)
	}
	if n := w.s.View().EventCount() - events; n != 0 {
		t.Errorf("a run that came back made %d events", n)
	}
	got := *w.s.View().Run("r1")
	if got.Index <= record.Index {
		t.Errorf("it came back with index %d, and left with %d: who watches it would not see it change", got.Index, record.Index)
	}
	got.Index = record.Index
	if a, b := encoded(&got), encoded(record); !bytes.Equal(a, b) {
		t.Errorf("it came back as\n%x, and left as\n%x", a, b)
	}
	w.mustNotChange(w.unarchiveOps(record)[1]) // a concurrent request unarchives it too
	for _, each := range []*world{w, stayed} {
		each.must(&RetryRun{Run: "r1", Mode: RetryFailed})
		each.pass("r1", "unit")
		each.pass("r1", "ship")
		each.pass("r1", "report")
		each.must(&SetRun{Run: "r1", State: ci.RunPassed})
	}
	w.want("r1", stayed.states("r1"))
}

func TestArchiveLeavesWhatHasChanged(t *testing.T) {
	t.Parallel()
	w := finishedDiamond(t)
	old := w.s.View().Run("r1")
	w.create("r2", def("a"))
	w.mustNotChange(&ArchiveRuns{Runs: []ArchivedRun{
		{ID: "r1", Index: old.Index - 1}, {ID: "r2", Index: w.s.View().Run("r2").Index}, {ID: "nobody"},
	}})
	w.must(&RetryRun{Run: "r1", Mode: RetryFailed})
	w.mustNotChange(&ArchiveRuns{Runs: []ArchivedRun{{ID: "r1", Index: old.Index}}})
	if _, any := w.s.View().Archived("default"); any {
		t.Error("nothing has left, and there is something archived")
	}
}

// A record is stale, and refused, once its run has been unarchived, changed and archived again.
func TestOldRecordIsRefused(t *testing.T) {
	t.Parallel()
	w := finishedDiamond(t)
	old := w.archive("r1")
	for _, op := range w.unarchiveOps(old) {
		w.must(op)
	}
	w.must(&SkipStep{Run: "r1", Step: "unit", Note: "why"})
	w.pass("r1", "ship")
	w.pass("r1", "report")
	w.must(&SetRun{Run: "r1", State: ci.RunPassed})
	now := w.archive("r1")
	w.fails(w.unarchiveOps(old)[1], ci.Conflict)
	for _, op := range w.unarchiveOps(now) {
		w.must(op)
	}
	w.want("r1", "passed build:passed@1 unit:skipped@1 lint:passed@1 ship:passed@2 report:passed@2")
}

// A large run is unarchived in parts, which may arrive in any order or twice. A snapshot taken in between includes
// them.
func TestRestoreInParts(t *testing.T) {
	t.Parallel()
	w := finishedDiamond(t)
	big := *w.archive("r1")
	big.Params = map[string]string{}
	for i := range 20_000 { // does not pack well
		big.Params[fmt.Sprint(i)] = fmt.Sprintf("%x", sha256.Sum256([]byte{byte(i), byte(i >> 8)}))
	}
	ops := w.unarchiveOps(&big)
	if len(ops) < 4 {
		t.Fatalf("only %d ops", len(ops))
	}
	w.must(ops[0])
	for i := len(ops) - 1; i > 1; i-- {
		w.must(ops[i])
		w.must(ops[i])
	}
	var snapshot bytes.Buffer
	if err := w.s.Snapshot().Persist(&snapshot); err != nil {
		t.Fatal(err)
	}
	if err := w.s.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	if w.s.View().Run("r1") != nil {
		t.Fatal("it is here without its first part")
	}
	w.must(ops[1])
	if r := w.s.View().Run("r1"); r == nil || len(r.Params) != len(big.Params) {
		t.Errorf("it came back as %+v", r)
	}
	if n := w.s.View().t.away.len(); n != 0 {
		t.Errorf("%d rows are left of its way", n)
	}
}

func TestRestoreRefusesWhatNeverWasARun(t *testing.T) {
	t.Parallel()
	w := finishedDiamond(t)
	good := w.archive("r1")
	for name, edit := range map[string]func(*ci.Run){
		"running":          func(r *ci.Run) { r.State = ci.RunRunning },
		"a step too few":   func(r *ci.Run) { r.Steps = r.Steps[1:] },
		"other steps":      func(r *ci.Run) { r.Steps = append(r.Steps[1:], r.Steps[0]) },
		"no step":          func(r *ci.Run) { r.Steps = append([]*ci.StepRun{nil}, r.Steps[1:]...) },
		"an unknown owner": func(r *ci.Run) { r.Tenant = "nobody" },
	} {
		bad := *good
		edit(&bad)
		ops := w.unarchiveOps(&bad)
		w.must(ops[0])
		if err := w.try(ops[1]); ci.KindOf(err) != ci.Invalid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAuditLeavesInPieces(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for len(w.s.View().AuditPiece()) == 0 {
		var cmds []Command
		for range 300 {
			cmds = append(cmds, Command{Op: &RecordRefusal{Action: "a"}})
		}
		w.apply(cmds...)
	}
	before, _ := w.s.View().AuditEntries()
	piece := w.s.View().AuditPiece()
	last := piece[len(piece)-1].Key
	w.fails(&ArchiveAudit{To: AuditKey{last.Index, last.N - 1}}, ci.Conflict)
	w.must(&ArchiveAudit{To: last})
	w.must(&ArchiveAudit{To: last}) // again
	if here, gone := w.s.View().AuditEntries(); here != before-auditPiece || gone != auditPiece {
		t.Errorf("%d of %d entries are here, %d are gone", here, before, gone)
	}
	w.s.View().AuditDesc(AuditKey{}, func(k AuditKey, _ *ci.AuditEntry) bool {
		if !last.Before(k) {
			t.Fatalf("%+v is still here", k)
		}
		return true
	})
}
