package state

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func splitOps(t *testing.T) []Op {
	hash, parts, err := PackWorkflow(&ci.Workflow{Name: "split", Steps: []ci.Step{
		{ID: "a-0", Variant: &ci.Variant{Group: "a", Shards: 2}}, {ID: "a-1", Variant: &ci.Variant{Group: "a", Shard: 1, Shards: 2}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	split := ci.TestSplit{Digest: "d", Tests: 2, Shards: []byte{2}, Timed: 1, From: []ci.RunID{"01run"}, Millis: []int64{1, 1}, Note: "n"}
	return []Op{
		&RegisterAgent{Agent: ci.Agent{ID: "splitter", Name: "splitter", BootID: "b", Slots: 1}},
		&parts[0], &CreateRun{Run: ci.Run{ID: "01split", Tenant: "default", WorkflowHash: hash}},
		&QueueAttempt{Run: "01split", Step: "a-1", Attempt: "01s", Generation: 1},
		&AssignAttempt{Run: "01split", Step: "a-1", Attempt: "01s", Agent: "splitter"},
		&SplitTests{Run: "01split", Step: "a-1", Attempt: "01s", Split: split},
	}
}

func TestFirstSplitStays(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, op := range splitOps(t) {
		w.must(op)
	}
	w.must(&SplitTests{Run: "01split", Step: "a-1", Attempt: "01s", Split: ci.TestSplit{Digest: "later"}})
	restored := New()
	err := restored.Restore(saved(t, w.s))
	if err != nil {
		t.Fatal(err)
	}
	split, by := SplitOf(restored.View().Run("01split"), "a-0")
	if split == nil || split.Digest != "d" || by != "a-1" {
		t.Errorf("got %+v by %q", split, by)
	}
	if got, want := w.s.View().TenantBytes("default"), restored.View().TenantBytes("default"); got != want {
		t.Errorf("the tenant's share is %d bytes, and %d after a restore", got, want)
	}
}

func TestOnlyThePlansListTakesAShare(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, op := range splitOps(t) {
		w.must(op)
	}
	for _, digest := range []string{"other", "d"} {
		w.must(&SplitTests{Run: "01split", Step: "a-1", Attempt: "01s", Split: ci.TestSplit{Digest: digest}, Take: true})
		step := w.s.View().Run("01split").Step("a-1")
		if step.Last().TookShare != (digest == "d") || step.Split.Tests != 2 {
			t.Errorf("after the list %q, TookShare is %v and the plan is %+v", digest, step.Last().TookShare, step.Split)
		}
	}
}
