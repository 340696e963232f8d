package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// PutWorkflow stores one part of a packed workflow; see PackWorkflow. A
// workflow that no run uses is dropped an hour of cluster time after its last
// part.
type PutWorkflow struct {
	Hash        string // hex sha256
	Part, Parts int    // 0 <= Part < Parts
	Data        []byte
	// Level is the log level that the packed workflow needs. It is not stored.
	Level int `cbor:"-"`
}

// CreateRun starts a run. The caller fills ID, Tenant, WorkflowHash, Source,
// Params, Only and Skip; apply fills the rest, CreatedBy from the command's
// actor. With a known key nothing is recorded and the caller finds the earlier
// run by View.Key.
type CreateRun struct {
	Run ci.Run
	// Numbered gives the run its workflow's next number. Every new request sets it.
	Numbered bool `json:",omitempty"`
	// Request is the digest of the API request, which the idempotency key records.
	Request string `json:",omitempty"`
	// IDLead is how far the time in the run's ID is ahead, because it follows an ID from a clock that was fast.
	IDLead time.Duration `json:",omitempty"`
	// Earlier is the run of the branch's base, from which incremental steps start. Without it, the state chooses the newest.
	Earlier ci.RunID `json:",omitempty" level:"10" optional:"true"`
}

// CancelRun cancels a run; its finally steps still run unless Hard. An empty
// Reason is canceled_user; timeout makes it end as timed_out.
type CancelRun struct {
	Run    ci.RunID
	Reason ci.Reason
	Note   string
	Hard   bool
}

// The modes of RetryRun.
const (
	// RetryFailed reopens every step that did not pass: failed, timed out, expired, lost, canceled, not run.
	// It also reopens the producers of lost files.
	RetryFailed = "failed"
	// RetryFrom reopens the step From and all its dependents.
	RetryFrom = "from"
	// RetrySteps reopens Steps, and the steps that did not run because of them.
	RetrySteps = "steps"
)

// RetryRun reopens steps of a run in a new generation. Params and Env override the run's values for those steps. The
// finally steps of a finished run are reopened too.
type RetryRun struct {
	Run      ci.RunID
	Mode     string
	From     string
	Steps    []string
	Params   map[string]string
	Env      map[string]string
	Supplier *Supplier `json:",omitempty"`
	// Clean makes the run give up the files of its earlier run, and also reopens the steps that may have used them.
	Clean bool `json:",omitempty"`
}

// SkipStep treats a waiting or failed step as passed, without outputs. A running one is canceled first. Note is
// required.
type SkipStep struct {
	Run      ci.RunID
	Step     string
	Note     string
	Supplier *Supplier `json:",omitempty"`
}

// CancelStep cancels one step.
type CancelStep struct {
	Run  ci.RunID
	Step string
	Note string
}

// EndStep ends a step in its present generation. Only the engine proposes it.
type EndStep struct {
	Run        ci.RunID
	Step       string
	Generation int
	State      ci.StepState // terminal
	Reason     ci.Reason
	Message    string
	Result     ci.AttemptID // the attempt that decided, if one did
}

// SetRun moves a run to another state. Only the engine proposes it; a terminal
// state is refused while a step is open.
type SetRun struct {
	Run     ci.RunID
	State   ci.RunState
	Reason  ci.Reason
	Message string
}
