// Package tryplan describes what `slipway try` asks of the triggers, and their answer.
package tryplan

import (
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Request describes an uploaded work tree.
type Request struct {
	// Run has what all runs share: the tenant, the actor, the source, its directory and its changes.
	Run submit.Request
	// BaseBranch and BaseCommit are the default branch as the client knows it. They may be empty.
	BaseBranch, BaseCommit string
	// LinkedOnly leaves out all workflows if only other directories of the repository have a link.
	LinkedOnly bool
	// Workflow, unless it is nil, runs in place of the upload's workflows.
	Workflow []byte
}

// Plan has a decision on each workflow.
type Plan struct {
	// Event is the first of the events that starts a workflow, or empty.
	Event      ci.TriggerEvent
	BaseBranch string
	Workflows  []Workflow
	// LacksWorkflow means that no workflow would start or fail, whichever files had changed.
	LacksWorkflow bool
}

// State says what becomes of a workflow. The API returns it.
type State string

// The states. A workflow that is Invalid or Refused fails the try.
const (
	Selected State = "selected"
	LeftOut  State = "left_out"
	Invalid  State = "invalid"
	Refused  State = "refused"
)

// Workflow is the decision on one file.
type Workflow struct {
	File   string
	State  State
	Reason string
	// Run starts a Selected workflow. DefaultRunner is as in actions.Outlook.
	Run           submit.Request
	DefaultRunner bool
}
