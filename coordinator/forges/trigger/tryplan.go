package trigger

import (
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// TryRequest describes an uploaded work tree.
type TryRequest struct {
	// Run has what all runs share: the tenant, the actor, the source, its directory and its changes.
	Run submit.Request
	// BaseBranch and BaseCommit are the default branch as the client knows it. They may be empty.
	BaseBranch, BaseCommit string
	// LinkedOnly leaves out all workflows if only other directories of the repository have a link.
	LinkedOnly bool
	// Workflow, unless it is nil, runs in place of the upload's workflows.
	Workflow []byte
}

// TryPlan has a decision on each workflow.
type TryPlan struct {
	// Event is the first of the events that starts a workflow, or empty.
	Event      ci.TriggerEvent
	BaseBranch string
	Workflows  []TryWorkflow
	// LacksWorkflow means that no workflow would start or fail, whichever files had changed.
	LacksWorkflow bool
}

// TryState says what becomes of a workflow. The API returns it.
type TryState string

// The states. A workflow that is TryInvalid or TryRefused fails the try.
const (
	TrySelected TryState = "selected"
	TryLeftOut  TryState = "left_out"
	TryInvalid  TryState = "invalid"
	TryRefused  TryState = "refused"
)

// TryWorkflow is the decision on one file.
type TryWorkflow struct {
	File   string
	State  TryState
	Reason string
	// Run starts a TrySelected workflow. DefaultRunner is as in actions.Outlook.
	Run           submit.Request
	DefaultRunner bool
}
