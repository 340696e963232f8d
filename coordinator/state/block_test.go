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
