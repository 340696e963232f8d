package ci

import "time"

// This file has the compiled form of a GitHub Actions workflow. Unless a comment says otherwise, a
// "template" here is text with GitHub's ${{ }} expressions, and "JSON" may hold such templates in its strings.

// ActionsWorkflow holds the files of a GitHub Actions workflow. Its steps refer to their jobs.
type ActionsWorkflow struct {
	// Files starts with the workflow's own file. The others are the reusable workflows that it calls.
	Files []ActionsFile
	// Event is the event of a run that a user starts.
	Event string
	// ReleaseTypes and MergeGroup are the triggers of those events. They are not stored, because triggers read the file.
	ReleaseTypes []string    `json:"-" cbor:"-"`
	MergeGroup   *RefTrigger `json:"-" cbor:"-"`
}

// ActionsFile is one workflow file.
type ActionsFile struct {
	// Path is the file's path in its repository, or OWNER/REPO/PATH@REF for another repository.
	Path string
	Name string
	// Commit is the commit that a file of another repository was read at.
	Commit      string              `json:",omitempty"`
	Inputs      []ActionsInput      `json:",omitempty"`
	Outputs     map[string]string   `json:",omitempty"` // templates
	Concurrency *ActionsConcurrency `json:",omitempty"`
	// Shared is the JSON object with the file's env and defaults, and under lock the commits from its lock file.
	Shared string `json:",omitempty"`
	Jobs   []ActionsJob
}

// ActionsInput is an input of workflow_dispatch or workflow_call.
type ActionsInput struct {
	Name     string
	Type     ParamType
	Default  string `json:",omitempty"` // template
	Required bool   `json:",omitempty"`
}

// ActionsConcurrency is the concurrency key of a workflow or job. Both fields are templates.
type ActionsConcurrency struct {
	Group            string
	CancelInProgress string `json:",omitempty"`
}

// ActionsJob is a job as its file defines it.
type ActionsJob struct {
	ID          string
	Line        int
	Name        string              `json:",omitempty"` // template
	Needs       []string            `json:",omitempty"`
	If          string              `json:",omitempty"` // expression without ${{ }}
	Strategy    string              `json:",omitempty"` // JSON
	Concurrency *ActionsConcurrency `json:",omitempty"`
	// Permissions maps the scopes of GITHUB_TOKEN to read or write. It is nil if neither the job nor its file sets any.
	Permissions map[string]string
	// CacheMode is the cache-mode of the job or its file, if either sets one.
	CacheMode string `json:",omitempty"`
	// Features is as in ActionsStep.
	Features []string `json:",omitempty"`

	RunsOn          string `json:",omitempty"` // JSON
	Timeout         string `json:",omitempty"` // template; minutes
	ContinueOnError string `json:",omitempty"` // template
	Environment     string `json:",omitempty"` // template
	// NoDeployment is set for an environment with `deployment: false`. Only a try reads it, before the workflow is stored.
	NoDeployment bool `json:"-" cbor:"-"`
	// Body is the JSON object with the job's env, defaults, container, services, steps and outputs.
	Body    string   `json:",omitempty"`
	Outputs []string `json:",omitempty"`
	// Secrets has the upper-case names that the job and its file's env read, or AllNames.
	Secrets []string `json:",omitempty"`

	// Calls is the index in Files of the reusable workflow that the job calls, or 0.
	Calls   int               `json:",omitempty"`
	With    map[string]string `json:",omitempty"` // templates
	Passes  map[string]string `json:",omitempty"` // templates, by the upper-case name of the called workflow's secret
	Inherit bool              `json:",omitempty"` // secrets: inherit
}

// AllNames in a list of secrets or variables stands for all of them, because an expression computes the name.
const AllNames = "*"

// ActionsStep makes a step execute a job of a GitHub Actions workflow.
type ActionsStep struct {
	// Path leads from a job of the workflow's own file, through the jobs that call reusable workflows, to the step's job.
	Path []ActionsFrame `json:",omitempty"`
	// Expands marks a step that runs on no agent. It adds the steps of a job whose strategy has expressions.
	Expands bool `json:",omitempty"`
	// Secrets has the upper-case names of the tenant's secrets that the job may read, or AllNames.
	// A secret that is missing or not available to the run is empty, as on GitHub.
	Secrets []string `json:",omitempty"`
	// Permissions maps the scopes that the workflow asks for, such as contents and id-token, to read or write.
	// The run's trust level may allow less.
	Permissions map[string]string `json:",omitempty"`
	// CacheMode is what the job and its callers all allow: read, write, write-only or none. Empty means write.
	CacheMode string `json:",omitempty"`
	// Features names the syntax of the job that needs CapActionsSyntax.
	Features []string `json:",omitempty"`
	// Task is set in assignments only.
	Task *ActionsTask `json:",omitempty"`
}

// ActionsFrame is one combination of a job.
type ActionsFrame struct {
	Job    string
	Matrix string `json:",omitempty"` // JSON object without templates; empty without a matrix
	// Index counts the Total combinations from 0.
	Index       int  `json:",omitempty"`
	Total       int  `json:",omitempty"`
	FailFast    bool `json:",omitempty"`
	MaxParallel int  `json:",omitempty"`
	// Key identifies the combination within its job, also when a retry computes the matrix again.
	Key string `json:",omitempty"`
	// Dropped marks a combination that the matrix no longer has after a retry.
	Dropped bool `json:",omitempty"`
}

// ActionsPlacement is what the coordinator decided for a job when it queued an attempt.
type ActionsPlacement struct {
	Labels   []string          // of runs-on
	Image    string            // for a job without a container
	Queue    string            `json:",omitempty"`
	Tags     map[string]string `json:",omitempty"`
	Timeout  time.Duration
	SoftFail bool `json:",omitempty"`
	// User is that of the job's runner.
	User string `json:",omitempty"`
}

// ActionsTask is what an agent needs to execute one combination of a job. The coordinator has
// decided the job's needs, if, strategy, runs-on, timeout-minutes, continue-on-error and concurrency.
type ActionsTask struct {
	Job    string // the id in its file
	Shared string // as in ActionsFile
	Body   string // as in ActionsJob
	Labels []string
	Image  string
	// Contexts is a JSON object with the values of github, needs, inputs, matrix, strategy and vars, the
	// members of job that name its workflow, cache_mode, and called_from for a file of another repository.
	// It holds no templates: ${{ in a value is text.
	Contexts string
	// Callers has the jobs that pass secrets on to the task's reusable workflow by name, outermost first.
	Callers []ActionsCaller `json:",omitempty"`
}

// ActionsCaller is a job that calls a reusable workflow.
type ActionsCaller struct {
	Passes   map[string]string // as in ActionsJob
	Contexts string            // as in ActionsTask
}

// ActionsRun is what a run of a GitHub Actions workflow records beside its source.
type ActionsRun struct {
	// Event is GitHub's name of the event, and Payload its JSON object, which becomes github.event.
	Event   string
	Payload string `json:",omitempty"`
	// Repository is OWNER/NAME. ServerURL and APIURL are the forge's, and are empty for plain git.
	Repository string
	ServerURL  string `json:",omitempty"`
	APIURL     string `json:",omitempty"`
	Actor      string
	// Runners are the cluster's at the time the run was created.
	Runners []ActionsRunner `json:",omitempty"`
	// Pins records the commit of each action and remote workflow on its first use. Later jobs and retries use the same.
	Pins []ActionPin `json:",omitempty"`
	// LeaveOutUnsupported is the setting of the run's link at the time the run was created.
	LeaveOutUnsupported bool `json:",omitempty"`
	// LeaveOut is the same for Repo.LeaveOut.
	LeaveOut []string `json:",omitempty"`
	// ExcludeUnsupported means that the user who started the run has left out the jobs for other systems.
	ExcludeUnsupported bool `json:",omitempty"`
}

// ActionPin is the commit that a run resolved OWNER/REPO@REF to.
type ActionPin struct {
	Repo, Ref, Commit string
}

// ActionsRunner maps runs-on labels to a place and an image.
type ActionsRunner struct {
	// Labels are lower-case patterns in which * matches any text. A job gets the first runner that matches all its labels.
	Labels    []string
	Image     string
	Queue     string            `json:",omitempty"`
	Tags      map[string]string `json:",omitempty"`
	Resources Resources         `json:",omitzero"`
	// User is as in Step. Empty means the image's own.
	User string `json:",omitempty"`
}

// DefaultActionsImage runs the jobs for ubuntu-* that no runner of the administrator matches.
const DefaultActionsImage = "ghcr.io/catthehacker/ubuntu:act-24.04"

// ReasonUnsupported is the reason of a job that was not run because it needs another operating system or CPU architecture.
const ReasonUnsupported Reason = "unsupported"

// ReasonLeftOut is the reason of such a job if its link leaves it out. The job is then skipped.
const ReasonLeftOut Reason = "left_out"

// ReasonExcluded is the reason of a job that is skipped for ActionsRun.LeaveOut or ActionsRun.ExcludeUnsupported.
// Unlike with ReasonLeftOut, no gate accepts the run.
const ReasonExcluded Reason = "excluded"

// ReasonHeldBack is the reason of a job that could run, but needs one with ReasonUnsupported. It fails the run.
const ReasonHeldBack Reason = "held_back"

// JobLock is a run's place in the concurrency group of one of its jobs.
type JobLock struct {
	Group string
	// Scope names the job and combination, whose steps share the place.
	Scope string
	State JobLockState
}

// JobLockState says whether the steps of a JobLock may run.
type JobLockState string

// The states of a JobLock.
const (
	LockWaiting JobLockState = "waiting"
	LockHeld    JobLockState = "held"
	// LockPreempted is held until its steps, which a newer job cancels, have stopped.
	LockPreempted JobLockState = "preempted"
	// LockSuperseded was waiting when a newer job took its place.
	LockSuperseded JobLockState = "superseded"
)

// The files in the step's workspace in which the runner leaves a job's reports, if it has any.
const (
	ActionsSummaryFile     = "summary.md"
	ActionsAnnotationsFile = "annotations.xml"
)

// SetActions makes s execute a job with the runner, on the tenant's private engine unless FallsBackToHost.
func (s *Step) SetActions(a *ActionsStep) {
	s.Actions, s.Executor, s.Pull, s.Network, s.Completion = a, ExecutorDocker, PullIfNotPresent, NetworkBridge, CompletionAuto
	s.Docker, s.PrivateEngine, s.S3 = DockerPrivate, true, false
	s.Checkout = Checkout{Disabled: true}
	// Only the runner gets this signal. SIGTERM would also go to the steps that run after a cancellation.
	s.CancelSignal, s.CancelGrace = "SIGUSR1", 5*time.Minute
	s.Artifacts = []ArtifactSpec{
		{Name: ReportMarkdown.ArtifactName(), Paths: []string{ActionsSummaryFile}, When: "always"},
		{Name: ReportCheckstyle.ArtifactName(), Paths: []string{ActionsAnnotationsFile}, When: "always"},
	}
}

// Placed returns a copy of s with the placement of an attempt of its job. It returns s itself if a is nil or has none.
func (s *Step) Placed(a *Attempt) *Step {
	if a == nil || a.Placement == nil {
		return s
	}
	p, out := a.Placement, *s
	out.Queue, out.Tags, out.Timeout, out.SoftFail = p.Queue, p.Tags, p.Timeout, SoftFail{Any: p.SoftFail}
	out.User = p.User
	return &out
}

// JobEnvironment returns the Slipway environment that a job deploys to, or "".
func (r *Run) JobEnvironment(step string) string {
	s := r.Step(step)
	if s == nil || s.Promotion == "" {
		return ""
	}
	return s.Environment
}

// OnRelease is the event of a GitHub Actions workflow that a release on the forge starts.
const OnRelease TriggerEvent = "release"

// DeliveryRelease asks the leader to check the release of the tag Delivery.Ref.
const DeliveryRelease DeliveryKind = "release"

// PullDetails is what only GitHub Actions workflows can be started for a change of.
type PullDetails struct {
	// Text is a digest of the title and the description. It is empty if nothing is recorded.
	Text string
	// Labels has one name on each line.
	Labels string `json:",omitempty"`
	Draft  bool   `json:",omitempty"`
}
