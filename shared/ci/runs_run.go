package ci

import (
	"fmt"
	"time"
)

// RunState is the state of a run.
//
//	queued -> running <-> blocked -> passed | failed | timed_out | expired
//	   |         +-> canceling -> canceled
//	   +-> canceled              a finished run is running again after a retry
type RunState string

// The run states.
const (
	RunQueued    RunState = "queued"
	RunRunning   RunState = "running"
	RunBlocked   RunState = "blocked"
	RunCanceling RunState = "canceling"
	RunPassed    RunState = "passed"
	RunFailed    RunState = "failed"
	RunCanceled  RunState = "canceled"
	RunTimedOut  RunState = "timed_out"
	RunExpired   RunState = "expired"
)

// Terminal reports whether the run has finished. A retry can reopen it.
func (s RunState) Terminal() bool {
	switch s {
	case RunPassed, RunFailed, RunCanceled, RunTimedOut, RunExpired:
		return true
	default:
		return false
	}
}

// StepState is the user-visible state of a step.
type StepState string

// The step states.
const (
	StepPending    StepState = "pending"
	StepBlocked    StepState = "blocked"
	StepQueued     StepState = "queued"
	StepAssigned   StepState = "assigned"
	StepPreparing  StepState = "preparing"
	StepRunning    StepState = "running"
	StepReporting  StepState = "reporting"
	StepCanceling  StepState = "canceling"
	StepPassed     StepState = "passed"
	StepFailed     StepState = "failed"
	StepSoftFailed StepState = "soft_failed"
	StepCanceled   StepState = "canceled"
	StepTimedOut   StepState = "timed_out"
	StepExpired    StepState = "expired"
	StepSkipped    StepState = "skipped"
	StepNotRun     StepState = "not_run"
	StepLost       StepState = "lost"
)

// Terminal reports whether the step has finished in its present generation.
func (s StepState) Terminal() bool {
	switch s {
	case StepPassed, StepFailed, StepSoftFailed, StepCanceled, StepTimedOut,
		StepExpired, StepSkipped, StepNotRun, StepLost:
		return true
	default:
		return false
	}
}

// Satisfies reports whether steps that need this one may start.
func (s StepState) Satisfies() bool {
	return s == StepPassed || s == StepSoftFailed || s == StepSkipped
}

// Failing reports whether the state is a hard failure of the run.
func (s StepState) Failing() bool {
	switch s {
	case StepFailed, StepTimedOut, StepExpired, StepLost:
		return true
	default:
		return false
	}
}

// Run is one run of a workflow on one commit. Rows are replaced, never edited.
type Run struct {
	ID           RunID
	Tenant       TenantID
	WorkflowHash string    // key of the workflow in the state
	Workflow     *Workflow `cbor:"-"` // shared, filled from WorkflowHash
	Source       Source
	Params       map[string]string // canonical text, defaults filled in
	Only, Skip   []string          // steps chosen or left out at submit
	CreatedBy    Actor
	State        RunState
	Reason       Reason
	Message      string
	Round        int // 1 at first; increases each time that a finished run is reopened
	Cancel       *CancelRequest
	Steps        []*StepRun // same order as Workflow.Steps

	// Trust is set by the server, never by the caller.
	Trust Trust `json:",omitempty"`
	// RepoLogin holds the credentials that were part of the submitted repository URL.
	RepoLogin *Sealed `json:",omitempty"`
	// Paused is since when the run timeout has been stopped for a block step.
	Paused ClusterTime `json:",omitempty"`

	// Environment selects parameters and skipped steps. Any caller can choose it, so it
	// must never grant access to anything.
	Environment string `json:",omitempty"`
	// Target is the deployed service that the run verifies. Only the server sets it.
	Target *Target `json:",omitempty"`
	// Unchanged lists the steps whose if_changed matched no changed file.
	Unchanged []string `json:",omitempty"`

	Created    ClusterTime // run timeout counts from Started
	Started    ClusterTime
	CreatedAt  time.Time // wall
	StartedAt  time.Time // wall; zero until a first step is assigned
	FinishedAt time.Time // wall; zero until terminal
	Index      uint64    // of the log entry that changed the run last

	// Trigger is set for a run whose workflow the server read from a linked repository.
	Trigger *Trigger `json:",omitempty"`
	// Dir is the directory of a monorepo that a client has read the workflow from. Read it with Directory.
	Dir string `json:",omitempty"`
	// Group is the rendered concurrency group. While it is full the run is Held, and
	// none of its steps start.
	Group string `json:",omitempty"`
	Held  bool   `json:",omitempty"`

	// Warnings are the likely mistakes that were found in the workflow file.
	Warnings []Warning `json:",omitempty"`

	// Manual is the append-only record of manual input. Read it with ManualInputs.
	Manual []ManualInput `json:",omitempty"`
	// Role is the role that the run acts with beside a deployment: admin if an admin started it,
	// and otherwise member. It is empty for a workflow that cannot get there, and in older runs.
	Role Role `json:",omitempty"`

	// Number counts the tenant's runs of this workflow name from 1. The state assigns it; it is 0 in older runs.
	Number int `json:",omitempty"`
	// Change describes the commit. It is nil if nothing is known.
	Change *Change `json:",omitempty"`

	// Vars has the values that the variables in Workflow.Vars had when the run was created, by upper-case name.
	Vars map[string]string `json:",omitempty"`
	// Actions is set for a run of a GitHub Actions workflow. Locks are its places in the concurrency groups of jobs.
	Actions *ActionsRun `json:",omitempty"`
	Locks   []JobLock   `json:",omitempty"`

	// NoCache makes every build step skip the layer cache, in every attempt, and every step with SkipIfPassed execute.
	NoCache bool `json:",omitempty"`

	// Labels are the submitter's own keys and values, by which lists find the run.
	Labels map[string]string `json:",omitempty"`

	// Filtered describes the steps with if_changed, by id, in a run of a linked repository.
	Filtered map[string]FilteredStep `json:",omitempty"`

	// Debug is set for a debug run.
	Debug *DebugRun `json:",omitempty"`

	// EarlierRun is the run whose files the incremental steps start with, and SourceTime is later than those files.
	// The state chooses both. CleanRetry means that a retry has given up those files.
	EarlierRun RunID     `json:",omitempty"`
	SourceTime time.Time `json:",omitzero"`
	CleanRetry bool      `json:",omitempty"`

	// Try is set for a run of `slipway try`.
	Try *Try `json:",omitempty"`

	// Tags has the digest of each image tag that a step has used. Read it with TagIndex.
	Tags []RunTag `json:",omitempty" level:"10"`

	// File is the path in the repository from which a client has read the workflow. Read it with WorkflowFile.
	File string `json:",omitempty" level:"10" optional:"true"`
	// CommitRun is the earlier run with which the commit became the newest of its branch. It orders the commits of a
	// branch, so that a new run of an old commit does not pass for the newest. Read it with CommitOrder.
	CommitRun RunID `json:",omitempty" level:"10" optional:"true"`

	// ForgeJob is set once the leader has seen which job the run's runner has taken.
	ForgeJob *ForgeJob `json:",omitempty" level:"10"`
}

// Warning is a likely mistake in a file. Line and Column are 0 if unknown.
type Warning struct {
	File         string
	Line, Column int
	Code         string
	Message      string
}

// String returns the warning as FILE:LINE:COLUMN: MESSAGE.
func (w Warning) String() string {
	if w.Line == 0 {
		return w.File + ": " + w.Message
	}
	return fmt.Sprintf("%s:%d:%d: %s", w.File, w.Line, w.Column, w.Message)
}

// Step returns the step run with the given id, or nil.
func (r *Run) Step(id string) *StepRun {
	for _, s := range r.Steps {
		if s.ID == id {
			return s
		}
	}
	return nil
}

// Source is the code that a run works on: a commit of Repo, a source archive in S3, or neither for a standalone
// workflow file.
type Source struct {
	Repo    string // URL or path that git understands
	SHA     string // full commit id
	Ref     string // full ref, refs/heads/main
	Branch  string
	Tag     string
	Archive string // hex sha256 of a source archive, for --local
	Dirty   bool
}

// CancelRequest records who canceled a run and why.
type CancelRequest struct {
	By     Actor
	Reason Reason
	Note   string
	Hard   bool // finally steps are canceled too
	At     ClusterTime
}

// StepRun is a step within a run. Attempts and their results never change; a
// retry opens a new generation.
type StepRun struct {
	ID         string
	State      StepState
	Reason     Reason
	Message    string
	Generation int // 1 for the first
	Attempts   []*Attempt
	Result     AttemptID         // the attempt whose outcome is the step's; write-once in a generation
	Outputs    map[string]string // of the last passed generation
	Override   Override          // of the present generation
	SkipNote   string            // why a user skipped it
	SkippedBy  Actor
	// Environment is the name that a GitHub Actions job has asked for. The job waits for its gates while Opened is set.
	Environment string    `json:",omitempty"`
	StartedAt   time.Time // wall
	FinishedAt  time.Time // wall

	// Opened is when a block or trigger step began to wait, in this generation.
	Opened    ClusterTime `json:",omitempty"`
	Approvals []Approval  `json:",omitempty"`
	Child     RunID       `json:",omitempty"` // started by a trigger step
	Promotion string      `json:",omitempty"` // requested by a deploy step
	// ChildGap is set if Child is not full evidence for this run's commit.
	ChildGap EvidenceGap `json:",omitzero"`

	// Reuse is set once a step with SkipIfPassed is ready.
	Reuse *Reuse `json:",omitempty"`
	// Split is the plan of all shards of the step, if this one asked first. Retries keep it.
	Split *TestSplit `json:",omitempty"`
	// CacheStarts has the versions that parallel steps start from, for the caches that this one used first. Retries keep them.
	CacheStarts []InheritedCache `json:",omitempty"`
}

// Last returns the latest attempt of the present generation, or nil.
func (s *StepRun) Last() *Attempt {
	if n := len(s.Attempts); n > 0 && s.Attempts[n-1].Generation == s.Generation {
		return s.Attempts[n-1]
	}
	return nil
}

// Attempt returns the attempt with the given id, or nil.
func (s *StepRun) Attempt(id AttemptID) *Attempt {
	for _, a := range s.Attempts {
		if a.ID == id {
			return a
		}
	}
	return nil
}

// Override is what a retry changes for a step: parameters, environment, and whether it ignores the results of its
// dependencies.
type Override struct {
	Params map[string]string
	Env    map[string]string
	By     Actor
	// Alone is set if the step was retried by name without any of its dependencies. It then runs even if they did not
	// pass.
	Alone bool
}

// PrecedesCleanRetry reports whether an attempt of a step may have used files that a clean retry has since given up.
func (r *Run) PrecedesCleanRetry(s *StepRun, a *Attempt) bool {
	return r.CleanRetry && a.Generation < s.Generation
}
