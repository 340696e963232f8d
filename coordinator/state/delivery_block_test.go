package state

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// flowEntry is the golden entry of block and trigger steps. Their behaviour is
// tested with the engine, in its traces.
func flowEntry(t *testing.T) []Op {
	hash, parts, err := PackWorkflow(&ci.Workflow{Name: "flow", Steps: []ci.Step{
		{ID: "ask", Block: &ci.Block{Prompt: "p", Allow: &ci.Approvers{Teams: []string{"t"}, Min: 1}}},
		{ID: "call", Trigger: &ci.ChildRun{Workflow: "w", Wait: true}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	return []Op{
		&parts[0], &CreateRun{Run: ci.Run{ID: "01flow", Tenant: "default", WorkflowHash: hash}},
		&OpenStep{Run: "01flow", Step: "ask", Generation: 1, Message: "p"},
		&DecideStep{Run: "01flow", Step: "ask", Generation: 1, Note: "n", Fields: map[string]string{"k": "v"}},
		&OpenStep{Run: "01flow", Step: "call", Generation: 1},
		&SetChild{Run: "01flow", Step: "call", Generation: 1, Child: "01run", State: ci.StepFailed, Reason: ci.ReasonChildRun, Message: "m"},
	}
}

func uploadEntry(t *testing.T) []Op {
	from, first, err := PackWorkflow(&ci.Workflow{Name: "upload", Steps: []ci.Step{{ID: "a"}}})
	if err != nil {
		t.Fatal(err)
	}
	to, second, err := PackWorkflow(&ci.Workflow{Name: "upload", Steps: []ci.Step{
		{ID: "a", Upload: &ci.Upload{Digest: "d", Steps: []string{"b"}}}, {ID: "b", Needs: []string{"a"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	return []Op{
		&first[0], &second[0], &CreateRun{Run: ci.Run{ID: "01upload", Tenant: "default", WorkflowHash: from}},
		&QueueAttempt{Run: "01upload", Step: "a", Attempt: "01u", Generation: 1},
		&AssignAttempt{Run: "01upload", Step: "a", Attempt: "01u", Agent: "agent"},
		&AppendSteps{Run: "01upload", Step: "a", Attempt: "01u", Fence: 4, From: from, To: to},
	}
}

func TestAppendSteps(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&RegisterAgent{Agent: ci.Agent{ID: "agent", Name: "uploader", BootID: "b", Slots: 1}})
	ops := uploadEntry(t)
	upload := ops[len(ops)-1].(*AppendSteps)
	for _, op := range ops[:len(ops)-1] {
		w.must(op)
	}
	if err := w.apply(Command{Actor: ci.System, Op: upload})[0]; ci.KindOf(err) != ci.Conflict {
		t.Errorf("with another fence: %v", err)
	}
	fenced := *upload
	fenced.Fence = w.s.View().Fence()
	w.must(&fenced)
	w.must(&fenced)
	restored := New()
	if err := restored.Restore(saved(t, w.s)); err != nil {
		t.Fatal(err)
	}
	v := w.s.View()
	if steps := v.Run("01upload").Steps; len(steps) != 2 || steps[1].State != ci.StepPending || v.QueuedSteps("default") != 1 {
		t.Errorf("steps %v, %d queued", steps, v.QueuedSteps("default"))
	}
	if got, want := v.TenantBytes("default"), restored.View().TenantBytes("default"); got != want {
		t.Errorf("the tenant's share is %d bytes, and %d after a restore", got, want)
	}
}
