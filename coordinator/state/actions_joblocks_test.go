package state

import (
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func jobOps(t *testing.T) []Op {
	expands := ci.Step{ID: "m", Actions: &ci.ActionsStep{Expands: true}}
	from, first, err := PackWorkflow(&ci.Workflow{Name: "jobs", Steps: []ci.Step{expands}})
	if err != nil {
		t.Fatal(err)
	}
	to, second, err := PackWorkflow(&ci.Workflow{Name: "jobs", Steps: []ci.Step{expands, {ID: "a", Needs: []string{"m"}}}})
	if err != nil {
		t.Fatal(err)
	}
	return []Op{
		&first[0], &second[0], &CreateRun{Run: ci.Run{ID: "01jobs", Tenant: "default", WorkflowHash: from}},
		&ExpandStep{Run: "01jobs", Step: "m", Generation: 1, From: from, To: to, Combinations: 1},
		&LockJob{Run: "01jobs", Group: "g", Scope: "a", Preempt: true}, &LockJob{Run: "01jobs", Group: "g", Scope: "b"},
		&UnlockJob{Run: "01jobs", Scope: "a"},
	}
}

func TestJobLocksAcrossRuns(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	hash, parts, err := PackWorkflow(&ci.Workflow{Name: "jobs", Steps: []ci.Step{{ID: "a"}}})
	if err != nil {
		t.Fatal(err)
	}
	w.must(&parts[0])
	runs := []ci.RunID{"01a", "01b", "01c", "01d"}
	for _, id := range runs {
		w.must(&CreateRun{Run: ci.Run{ID: id, Tenant: "default", WorkflowHash: hash}})
	}
	for _, step := range []struct {
		op   Op
		want string
	}{
		{&LockJob{Run: "01a", Group: "g", Scope: "a"}, "01a:held "},
		{&LockJob{Run: "01b", Group: "g", Scope: "a"}, "01a:held 01b:waiting "},
		{&LockJob{Run: "01b", Group: "g", Scope: "a", Preempt: true}, "01a:held 01b:waiting "}, // a replay
		{&LockJob{Run: "01c", Group: "g", Scope: "a"}, "01a:held 01b:superseded 01c:waiting "},
		{&UnlockJob{Run: "01b", Scope: "a"}, "01a:held 01c:waiting "},
		{&UnlockJob{Run: "01a", Scope: "a"}, "01c:held "},
		{&LockJob{Run: "01d", Group: "g", Scope: "a", Preempt: true}, "01c:preempted 01d:waiting "},
		{&EndStep{Run: "01c", Step: "a", Generation: 1, State: ci.StepCanceled}, "01c:preempted 01d:waiting "},
		{&SetRun{Run: "01c", State: ci.RunCanceled}, "01d:held "},
	} {
		w.must(step.op)
		got := ""
		for _, id := range runs {
			for _, lock := range w.s.View().Run(id).Locks {
				got += fmt.Sprintf("%s:%s ", id, lock.State)
			}
		}
		if got != step.want {
			t.Fatalf("after %s: %q, want %q", step.op.Name(), got, step.want)
		}
	}
}

func TestParallelTestsWaitForJobLocks(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	hash, parts, err := PackWorkflow(&ci.Workflow{Name: "jobs", Steps: []ci.Step{{ID: "a"}}})
	if err != nil {
		t.Fatal(err)
	}
	w.must(&parts[0])
	runs := []ci.RunID{"01a", "01b", "01c", "01own"}
	for _, id := range runs {
		trigger := &ci.Trigger{Event: ci.OnPullRequest, ParallelTest: id != "01own"}
		w.must(&CreateRun{Run: ci.Run{ID: id, Tenant: "default", WorkflowHash: hash, Trigger: trigger}})
	}
	lock := func(id ci.RunID) Op { return &LockJob{Run: id, Group: "g", Scope: "a", Preempt: true} }
	for _, step := range []struct {
		op   Op
		want string
	}{
		{lock("01a"), "01a:held "},
		{lock("01b"), "01a:held 01b:waiting "},
		{lock("01own"), "01a:held 01b:waiting 01own:waiting "},
		{lock("01c"), "01a:held 01b:waiting 01c:waiting 01own:waiting "},
		{&UnlockJob{Run: "01a", Scope: "a"}, "01b:held 01c:waiting 01own:waiting "},
		{&UnlockJob{Run: "01b", Scope: "a"}, "01c:held 01own:waiting "},
		{&UnlockJob{Run: "01c", Scope: "a"}, "01own:held "},
		{lock("01a"), "01a:waiting 01own:held "},
	} {
		w.must(step.op)
		got := ""
		for _, id := range runs {
			for _, lock := range w.s.View().Run(id).Locks {
				got += fmt.Sprintf("%s:%s ", id, lock.State)
			}
		}
		if got != step.want {
			t.Fatalf("after %+v: %q, want %q", step.op, got, step.want)
		}
	}
}
