package ci

import (
	"path"
	"strconv"
	"strings"
	"time"
)

// RepoID identifies the link between a repository and a tenant.
type RepoID string

// Forge is a GitHub or Gitea server, with the credentials that Slipway uses there.
type Forge struct {
	Name    string
	Kind    string // github or gitea
	URL     string
	CACert  string
	AppID   int64  // of a GitHub App; 0 for a token
	Account string // the login that Slipway acts as
	// Credential is the access token, or the App's private key.
	Credential    Sealed
	WebhookSecret Sealed
	CreatedBy     Actor
	CreatedAt     time.Time
}

// Repo links a repository, or one directory of it, to a tenant.
type Repo struct {
	ID     RepoID
	Tenant TenantID
	Forge  string // empty for plain git
	// Name is "owner/name" on a forge, and the URL for plain git.
	Name    string
	ForgeID int64  // the forge's ID of the repository, which survives a rename
	URL     string // for cloning; has no credentials
	WebURL  string
	Dir     string // holds .slipway; empty is the root
	// DefaultBranch is always protected. Protected adds globs of full ref names.
	DefaultBranch string
	Protected     []string
	// Upstreams are the other tenants whose runs may start this repository's workflows.
	Upstreams []TenantID
	Poll      time.Duration
	Webhook   string // the URL that was installed; empty for none
	// WebhookStale reports that the installed webhook has an old secret.
	WebhookStale bool
	CreatedBy    Actor
	CreatedAt    time.Time

	// Ready reports that the refs that existed when the link was created are recorded.
	// They start no runs until they move.
	Ready bool
	// Schedules, Listeners and Workflows are copied from the workflows of the default branch.
	Schedules []RepoSchedule
	Listeners []RepoListener
	Workflows []RepoWorkflow `json:",omitempty"`
	Comments  CommentCursor
	// FormerNames are the names that the repository had while it was linked, oldest first.
	// The policies that select one of them still apply.
	FormerNames []string `json:",omitempty"`
	// Actions makes the link also run the GitHub Actions workflows of its directory.
	Actions bool `json:",omitempty"`
	// LeaveOutUnsupported skips their jobs for other systems, so that the jobs that need those still run.
	LeaveOutUnsupported bool `json:",omitempty"`
	// LeaveOut names the jobs to skip, each as JOB, FILE or FILE:JOB.
	LeaveOut []string `json:",omitempty"`
	// ToolCache is the Step.ToolCache of their jobs.
	ToolCache []string `json:",omitempty"`
	// ReadError and ReportError are the current failures to read from and write to the forge.
	ReadError, ReportError string
	// MergesError is the current failure to record the Depends-On lines of merged pull requests.
	MergesError string `json:",omitempty"`
	// OwnCaches is set in every new link. An older link may still have its caches under the bare names of its workflows.
	OwnCaches bool `json:",omitempty"`
}

// String names the link for display.
func (r *Repo) String() string {
	if r.Dir != "" {
		return r.Name + " (" + r.Dir + ")"
	}
	return r.Name
}

// SandboxStatus returns the name of the commit status that shows the link's sandboxes.
func (r *Repo) SandboxStatus() string {
	return path.Join("slipway", string(r.Tenant), r.Dir) + " (sandbox)"
}

// DeploymentStatus returns the name of the status that shows whether a commit runs in an environment.
func (r *Repo) DeploymentStatus(service, environment string) string {
	return path.Join("slipway", string(r.Tenant), r.Dir) + " (" + service + " in " + environment + ")"
}

// RepoSchedule is one schedule of a workflow file.
type RepoSchedule struct {
	File, Name, Cron, Timezone string
	Last                       time.Time // when it last fired or was first seen
}

// RepoListener is one on.workflow entry of a workflow file, with its tenant filled in.
type RepoListener struct {
	File string
	On   WorkflowTrigger
	// Local reports that the entry names a workflow of its own link. The runs of
	// other links then cause no delivery.
	Local bool `json:",omitempty"`
}

// RepoWorkflow is a valid workflow file of a link.
type RepoWorkflow struct{ File, Name string }

// CommentCursor records which pull request comments have been executed.
type CommentCursor struct {
	Since   time.Time // where polling starts
	Floor   int64     // comments up to this ID count as handled
	Handled []int64   // above Floor, ascending
}

// Head is the last commit that was processed for a branch, tag or pull request.
type Head struct {
	Repo   RepoID
	Ref    string // refs/heads/main, refs/tags/v1 or PullRef
	Commit string // empty once the ref is deleted
	// Generation counts the changes that start new runs. It is part of their idempotency keys.
	Generation int `json:",omitempty"`
	// Version is the index of the log entry that wrote the row.
	Version uint64 `json:",omitempty"`
	// Ended is when the ref was deleted or the pull request closed.
	Ended  ClusterTime `json:",omitempty"`
	Checks []Check     `json:",omitempty"`
	Pull   *PullHead   `json:",omitempty"`
	// Before is the commit that was processed before Commit. Of a pull request, only links with Actions record it.
	Before string `json:",omitempty"`
	// MergesRead is the Unix time up to which the link had listed merged pull requests when it processed a push.
	MergesRead int64 `json:",omitempty"`
	// StartedBy is the login on whose behalf the commit runs: its pusher, or the maintainer who has allowed
	// what Dependabot pushed. It is empty if that is unknown, and on forges other than GitHub.
	StartedBy string `json:",omitempty"`
}

// Open reports whether the ref exists and, for a pull request, whether it is open.
// It accepts nil.
func (h *Head) Open() bool { return h != nil && h.Commit != "" && (h.Pull == nil || !h.Pull.Closed) }

// PullRef returns the ref of a pull request's head in its base repository.
func PullRef(number int) string { return "refs/pull/" + strconv.Itoa(number) + "/head" }

// PullNumber returns the number in a ref that PullRef returned, and "" for any other ref.
func PullNumber(ref string) string {
	text := strings.TrimSuffix(strings.TrimPrefix(ref, "refs/pull/"), "/head")
	if n, err := strconv.Atoi(text); err != nil || PullRef(n) != ref {
		return ""
	}
	return text
}

// MergeTestRefPrefix starts the refs of the commits that the merge queue tests.
const MergeTestRefPrefix = "refs/slipway/"

// IsMergeTestRef reports whether the merge queue owns a ref. Such a ref does not name its pull request.
func IsMergeTestRef(ref string) bool { return strings.HasPrefix(ref, MergeTestRefPrefix) }

// PullHead is what a Head records of a pull request.
type PullHead struct {
	Number     int
	HeadBranch string
	BaseBranch string
	Actions    []string // all that happened at this commit
	Fork       bool
	Draft      bool
	Closed     bool
	// BaseVersion is 1 for the first base branch and grows with each retarget. It is 0 if unknown.
	BaseVersion int `json:",omitempty"`
	// ApprovedBy is the user who allowed this commit of a fork to run, or one of Dependabot to have secrets.
	ApprovedBy string
	// LastComment is the highest comment ID that existed after the commit was first
	// seen. The author of a later comment can have seen the commit.
	LastComment int64
	// Commented reports that the pull request has, or is about to have, a summary comment.
	Commented bool
	Replies   []string // to the latest commands, oldest first
	// Author is the login that opened the pull request, and MergeCommit what its merge produced.
	Author      string `json:",omitempty"`
	MergeCommit string `json:",omitempty"`
	// Details is recorded only by links with Actions.
	Details PullDetails `json:",omitzero"`
	// Title is the title at the time of the last change that could start runs.
	Title string `json:",omitempty"`
	// Unaffected says why the linked directory needs no checks: its sources are unchanged, or it was deleted.
	Unaffected string `json:",omitempty"`
	// NoSandbox says why this commit will get no sandbox. The sandbox of an earlier commit is then removed.
	NoSandbox string `json:",omitempty"`
}

// CheckState says what a workflow did about a commit.
type CheckState string

// The check states.
const (
	CheckRun      CheckState = "run"      // the run has the result
	CheckSkipped  CheckState = "skipped"  // by a filter
	CheckInvalid  CheckState = "invalid"  // the file has errors
	CheckRefused  CheckState = "refused"  // the run could not be created
	CheckApproval CheckState = "approval" // waits for /ok-to-test
	CheckOmitted  CheckState = "omitted"  // by [skip ci]; unlike a skip by a filter, it does not pass
)

// Check is the outcome of one workflow file for one commit.
type Check struct {
	Name     string // of the commit status
	File     string
	State    CheckState
	Run      RunID         `json:",omitempty"`
	Message  string        `json:",omitempty"`
	Problems []FileProblem `json:",omitempty"`
	// Untested marks a pull request's skipped check whose sources have changed. It does not meet a required check.
	Untested bool `json:",omitempty"`
}

// FileProblem is an error in a workflow file, or a warning if the check is skipped.
// Line and Column are 0 if unknown.
type FileProblem struct {
	Line, Column int
	Message      string
}

// DeliveryKind says what a delivery asks the leader to check.
type DeliveryKind string

// The delivery kinds.
const (
	DeliveryRef         DeliveryKind = "ref"
	DeliveryPullRequest DeliveryKind = "pull_request"
	DeliveryComment     DeliveryKind = "comment"
	DeliveryRerun       DeliveryKind = "rerun"
	DeliverySchedule    DeliveryKind = "schedule"
	DeliveryWorkflow    DeliveryKind = "workflow"
	DeliveryOther       DeliveryKind = "other"
)

// Delivery is an event of a linked repository and, once processed, its outcome.
type Delivery struct {
	Repo RepoID
	Seq  uint64 // orders the deliveries of a cluster
	// ID is the forge's ID of a webhook delivery; empty for what Slipway found itself.
	ID     string `json:",omitempty"`
	Kind   DeliveryKind
	Event  string // for display: "push", "pull_request opened", "poll"
	Sender string `json:",omitempty"`
	At     time.Time

	Ref         string `json:",omitempty"`
	Commit      string `json:",omitempty"`
	PullRequest int    `json:",omitempty"`
	Comment     int64  `json:",omitempty"`
	Check       string `json:",omitempty"` // to re-run; empty for all of the commit
	Run         RunID  `json:",omitempty"` // to re-run, or the upstream run
	File        string `json:",omitempty"` // that the upstream run starts
	Depth       int    `json:",omitempty"` // Trigger.Depth of the upstream run

	Done    bool     `json:",omitempty"`
	Outcome []string `json:",omitempty"` // one line for each workflow or command
	Runs    []RunID  `json:",omitempty"` // that it started
}
