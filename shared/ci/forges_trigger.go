package ci

// TriggerEvent says what started a run.
type TriggerEvent string

// The events that start a run.
const (
	OnPush        TriggerEvent = "push"
	OnTag         TriggerEvent = "tag"
	OnPullRequest TriggerEvent = "pull_request"
	OnSchedule    TriggerEvent = "schedule"
	OnWorkflow    TriggerEvent = "workflow"
	OnStep        TriggerEvent = "trigger" // a trigger step of another run
	OnDispatch    TriggerEvent = "dispatch"
)

// Triggers are the events that start a workflow in a linked repository.
type Triggers struct {
	Push        *RefTrigger         `json:",omitempty"`
	Tag         *RefTrigger         `json:",omitempty"`
	PullRequest *PullRequestTrigger `json:",omitempty"`
	Schedules   []Schedule          `json:",omitempty"`
	Workflows   []WorkflowTrigger   `json:",omitempty"`
	// Environments holds the environment of each event's runs. A schedule has its own.
	Environments map[TriggerEvent]string `json:",omitempty"`
}

// Filter is a list of globs in which a leading "!" excludes. The last glob that
// matches decides. A filter without an including glob starts from everything.
type Filter []string

// RefTrigger starts a workflow when a branch or a tag moves.
type RefTrigger struct {
	Names Filter `json:",omitempty"` // short names
	Paths Filter `json:",omitempty"` // from the root of the repository
}

// The pull request actions that can start a workflow.
const (
	ActionOpened         = "opened"
	ActionSynchronize    = "synchronize"
	ActionReopened       = "reopened"
	ActionReadyForReview = "ready_for_review"
)

// PullRequestTrigger starts a workflow for a pull request.
type PullRequestTrigger struct {
	Actions  []string
	Branches Filter `json:",omitempty"` // of the base
	Paths    Filter `json:",omitempty"`
	NoForks  bool   `json:",omitempty"`
}

// Schedule starts a workflow on the default branch at fixed times.
type Schedule struct {
	Name        string
	Cron        string
	Timezone    string            `json:",omitempty"` // IANA name; empty is UTC
	Params      map[string]string `json:",omitempty"`
	Environment string            `json:",omitempty"`
}

// WorkflowTrigger starts a workflow when a protected run of another workflow finishes.
type WorkflowTrigger struct {
	Tenant   TenantID `json:",omitempty"` // empty is the workflow's own
	Workflow string
	States   []RunState
	// Repo names the repository of the other workflow, and Path its linked directory.
	Repo string `json:",omitempty"`
	Path string `json:",omitempty"`
}

// Trigger records why a run of a linked repository started. Only the server sets it.
type Trigger struct {
	Repo  RepoID
	Event TriggerEvent
	File  string // path of the workflow in the repository
	Dir   string `json:",omitempty"` // the linked directory of a monorepo
	// Check is the name of the commit status that shows the run; empty for none.
	Check       string `json:",omitempty"`
	PullRequest int    `json:",omitempty"`
	BaseBranch  string `json:",omitempty"`
	// Upstream is the run whose end started this one. Depth is the length of that chain.
	Upstream RunID `json:",omitempty"`
	Depth    int   `json:",omitempty"`
	// Step is the trigger step of Upstream that started this run, if one did.
	Step string `json:",omitempty"`
	// Promotion is set for the event OnPromotion.
	Promotion *PromotionRun `json:",omitempty"`
	// ParallelTest marks a run of a merge queue that tests in parallel. It waits for a concurrency
	// group whatever on_conflict says, and neither cancels other runs nor is canceled by them.
	ParallelTest bool `json:",omitempty"`
	// Login is the forge's account that pushed or changed the pull request, and otherwise the pull request's author.
	Login string `json:",omitempty"`
	// From is the ref that brought the commit. Unlike Source.Ref, it is also set for a run that was started by hash.
	From string `json:",omitempty"`
	// PreviousSHA is the commit from which a push has moved its branch.
	PreviousSHA string `json:",omitempty"`
}

// ParallelTest returns Trigger.ParallelTest.
func (r *Run) ParallelTest() bool { return r.Trigger != nil && r.Trigger.ParallelTest }

// Event returns what started the run.
func (r *Run) Event() TriggerEvent {
	if r.Trigger == nil {
		return OnDispatch
	}
	return r.Trigger.Event
}

// OnConflict says what a new run does when its concurrency group is full.
type OnConflict string

// The conflict policies.
const (
	ConflictQueue         OnConflict = "queue"          // wait in order of creation
	ConflictCancelQueued  OnConflict = "cancel_queued"  // cancel the runs that wait, then wait
	ConflictCancelRunning OnConflict = "cancel_running" // cancel the oldest runs, and wait until they have stopped
	ConflictReject        OnConflict = "reject"         // create no run
)

// Concurrency limits how many runs of a group are active at the same time.
type Concurrency struct {
	Group      string // template
	Limit      int
	OnConflict OnConflict
}

// WaitConcurrency is the wait code of a step whose run waits for its concurrency group.
const WaitConcurrency WaitCode = "concurrency_group"
