package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func (w *world) numbered(key string, tenant ci.TenantID, id ci.RunID) {
	w.t.Helper()
	op := &CreateRun{Run: ci.Run{ID: id, Tenant: tenant, WorkflowHash: w.put(def("a"))}, Numbered: true}
	if err := w.apply(Command{Key: key, Actor: user, Op: op})[0]; err != nil {
		w.t.Fatal(err)
	}
}

func TestRunNumbersAreNeverReused(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	want := func(id ci.RunID, number int) {
		t.Helper()
		if got := w.s.View().Run(id).Number; got != number {
			t.Errorf("run %s has the number %d, want %d", id, got, number)
		}
	}
	w.must(&CreateTenant{Tenant: ci.Tenant{ID: "bank"}})
	w.create("old", def("a"))
	w.numbered("k", "default", "r1")
	w.numbered("k", "default", "resubmitted")
	w.numbered("", "default", "r1")
	refused := ci.Run{ID: "bad", Tenant: "default", WorkflowHash: w.put(def("a")), Only: []string{"x"}}
	w.fails(&CreateRun{Run: refused, Numbered: true}, ci.Invalid)
	w.numbered("", "bank", "b1")
	w.numbered("", "default", "r2")
	want("old", 0)
	want("r1", 1)
	want("b1", 1)
	want("r2", 2)

	backup := saved(t, w.s)
	w.numbered("", "default", "lost")
	snapshot, _, err := w.s.View().Rebase(backup, user, Stamp{Wall: time.Unix(1000, 0).UTC()})
	if err != nil {
		t.Fatal(err)
	}
	if backup.Reset(); snapshot.Persist(backup) != nil || w.s.Restore(backup) != nil {
		t.Fatal("cannot restore the snapshot")
	}
	w.index, w.past = w.s.View().Index(), newPastViews()
	w.numbered("", "default", "r4")
	want("r4", 4)
}

func TestNumberedWorkflowsAreLimited(t *testing.T) {
	t.Parallel()
	tables := newTables()
	for i := range MaxNumberedWorkflows {
		c := &runCounter{Tenant: "shop", Workflow: fmt.Sprint(i), Last: 1}
		tables.runCounters.put(c.key(), c)
	}
	got := []int{tables.nextRunNumber("shop", "new"), tables.nextRunNumber("shop", "7"), tables.nextRunNumber("bank", "new")}
	if !slices.Equal(got, []int{0, 2, 1}) {
		t.Errorf("the numbers are %v", got)
	}
}

func TestTheLargestTenantLosesItsOldestSummary(t *testing.T) {
	t.Parallel()
	s := New()
	s.t.level.Level = 4
	for _, r := range []*ci.Run{{ID: "1", Tenant: "quiet"}, {ID: "2", Tenant: "busy"}, {ID: "3", Tenant: "busy"}, {ID: "3", Tenant: "busy"}} {
		s.t.keepSummary(r, 3)
	}
	s.t.keepSummary(&ci.Run{ID: "4", Tenant: "busy"}, 3)
	var kept []ci.RunID
	for _, summary := range rowsOf(s.t.summaries) {
		kept = append(kept, summary.ID)
	}
	if !slices.Equal(kept, []ci.RunID{"3", "4", "1"}) {
		t.Errorf("the summaries are of %v", kept)
	}
}

// A released coordinator applies the same entry, and has no such table.
func TestNoSummariesBelowLevel4(t *testing.T) {
	t.Parallel()
	tables := newTables()
	if tables.keepSummary(&ci.Run{ID: "1"}, 3); tables.summaries.len() != 0 {
		t.Error("the summary was stored")
	}
}
