package trigger

import (
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// TryRequest describes an uploaded work tree.
type TryRequest struct {
	// Run has what all runs share: the tenant, the actor, the source, its directory, its changes and what the user has
	// chosen in Try.
	Run submit.Request
	// DefaultBranch is the default branch as the client knows it. It may be empty.
	DefaultBranch string
	// TargetBranch is the base of the pull request, if the user has chosen one. BaseCommit is the commit of the base.
	TargetBranch, BaseCommit string
	// OwnBranch is the branch that the user would push, or empty.
	OwnBranch string
	// Selected has the WORKFLOW and WORKFLOW/JOB that run whatever their triggers. If it is empty, the triggers select.
	Selected []string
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
	// Workflows has an entry for each run, and one for each file without a run.
	Workflows []TryWorkflow
	// LacksWorkflow means that no workflow would start or fail, whichever files had changed.
	LacksWorkflow bool
	// Names has what TryRequest.Selected may name, and Matched those of its entries that name something.
	Names, Matched []string
}

// TryState says what becomes of a workflow or a job. The API returns it.
type TryState string

// The states. TryInvalid and TryRefused fail the try, and TryUntried makes it incomplete.
const (
	TrySelected TryState = "selected"
	TryLeftOut  TryState = "left_out"
	TryUntried  TryState = "untried"
	TryInvalid  TryState = "invalid"
	TryRefused  TryState = "refused"
)

// TryWorkflow is the decision on one file.
type TryWorkflow struct {
	File   string
	State  TryState
	Reason string
	// Event is empty if no event starts the file.
	Event ci.TriggerEvent
	Jobs  []TryJob
	// WithheldSecrets has the tenant's secrets that the jobs of a GitHub Actions workflow read, and that the user has not named.
	WithheldSecrets []string
	// Run starts a TrySelected workflow. DefaultRunner is as in actions.Outlook.
	Run           submit.Request
	DefaultRunner bool
}

// TryJob is what becomes of a step, as far as that is known before its run starts.
type TryJob struct {
	Step string
	// Name is WORKFLOW/JOB.
	Name   string
	State  TryState
	Reason string
	Matrix map[string]string
	// ComputesMatrix marks a step that adds the combinations of its job.
	ComputesMatrix bool
}
