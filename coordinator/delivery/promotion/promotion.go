// Package promotion defines promotions and the delivery state of services. It is pure.
// The types are stored in the replicated state, so their field names cannot change.
package promotion

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// State is the stage of a promotion.
type State string

// The states of a pending promotion, which has changed nothing yet.
const (
	Waiting State = "waiting" // a gate is closed
	Queued  State = "queued"  // the gates are open
)

// The active states. A service has at most one active promotion in each environment.
const (
	Deploying   State = "deploying"
	Verifying   State = "verifying"
	RollingBack State = "rolling_back"
)

// The final states.
const (
	Succeeded      State = "succeeded"
	Failed         State = "failed"
	RolledBack     State = "rolled_back"
	RollbackFailed State = "rollback_failed"
	Refused        State = "refused" // by a gate that waiting does not open
	Rejected       State = "rejected"
	Canceled       State = "canceled"
	Superseded     State = "superseded"
	Expired        State = "expired"
)

// Pending reports whether the promotion has not started.
func (s State) Pending() bool { return s == Waiting || s == Queued }

// Active reports whether the promotion holds its environment.
func (s State) Active() bool { return s == Deploying || s == Verifying || s == RollingBack }

// Final reports whether the promotion has ended.
func (s State) Final() bool { return !s.Pending() && !s.Active() }

// Failing reports whether the promotion has ended because its deployment or verification failed.
func (s State) Failing() bool { return s == Failed || s == RolledBack || s == RollbackFailed }

// Via is the way in which a promotion was requested.
type Via string

// The ways to request a promotion.
const (
	ViaPipeline Via = "pipeline"
	ViaPromote  Via = "promote"
	ViaDeploy   Via = "deploy"
	ViaRollback Via = "rollback"
	ViaStep     Via = "step"
	ViaSandbox  Via = "sandbox"
)

// Request is what a promotion asks for.
type Request struct {
	ID      string
	Key     service.Key
	Via     Via
	Release string // ID
	// Restores is the deployment that ViaRollback restores.
	Restores int `json:",omitempty"`
	// Automatic is set if no user asked for the promotion.
	Automatic bool `json:",omitempty"`
	// Requester names the user behind the request: the one who is signed in, or the owner of the token.
	Requester string `json:",omitempty"`
	// Older is set if a newer release was ready for the environment. Starting then holds automatic promotion.
	Older      bool    `json:",omitempty"`
	BreakGlass bool    `json:",omitempty"`
	Note       string  `json:",omitempty"`
	Step       StepRef `json:",omitzero"`
	// WaiveUnreadable is set if a tenant admin has accepted the conditions that are policy.Condition.Unreadable.
	WaiveUnreadable bool `json:",omitempty"`
	// CurrentSecrets gives ViaRollback the current secret versions instead of those of Restores.
	CurrentSecrets bool `json:",omitempty"`
	// Leaves names the data that the requester has agreed to leave behind, such as "volume uploads".
	Leaves []string `json:",omitempty" level:"10"`
}

// StepRef identifies one generation of a deploy step.
type StepRef struct {
	Run        ci.RunID
	Step       string
	Generation int
}

// ID returns the ID of the step's promotion.
func (s StepRef) ID() string {
	return NewID("step", string(s.Run), s.Step, strconv.Itoa(s.Generation))
}

// NewID derives a promotion's ID from its cause, so that a repeated request finds the same promotion.
func NewID(parts ...string) string {
	return fmt.Sprintf("p-%.6x", sha256.Sum256([]byte(strings.Join(parts, "\x00"))))
}

// Promotion is a request to put a release into an environment, and its progress.
type Promotion struct {
	Request
	Tenant ci.TenantID
	By     ci.Actor
	// These describe the release, which may be pruned before the promotion.
	ReleaseNumber int
	Image         string   `json:",omitempty"`
	Commit        string   `json:",omitempty"`
	BuildRun      ci.RunID `json:",omitempty"`

	// Seq orders promotions. Version increases with every change.
	Seq     uint64
	Version int
	// Command identifies the last transition.
	Command string `json:",omitempty"`
	State   State
	Message string `json:",omitempty"`
	// Failure says why verification failed.
	Failure   string `json:",omitempty"`
	Decision  Decision
	Approvals []Approval `json:",omitempty"`
	Review    *Review    `json:",omitempty"` // of a break-glass promotion that has started

	Deployment         int `json:",omitempty"`
	RollbackDeployment int `json:",omitempty"`
	DeployRun          Run `json:",omitzero"`
	VerifyRun          Run `json:",omitzero"`
	RollbackRun        Run `json:",omitzero"`

	CreatedAt  time.Time
	StartedAt  time.Time      `json:",omitzero"`
	FinishedAt time.Time      `json:",omitzero"`
	Finished   ci.ClusterTime `json:",omitempty"`
	// RepeatedAt is when a user last repeated the request.
	RepeatedAt time.Time `json:",omitzero"`
}

// ReleaseName returns the release's short name, such as r12.
func (p *Promotion) ReleaseName() string { return "r" + strconv.Itoa(p.ReleaseNumber) }

// String returns a text such as "api r12 to prod".
func (p *Promotion) String() string {
	text := p.Key.Service + " " + p.ReleaseName() + " to " + p.Key.Environment
	if p.Key.Sandbox != "" {
		text += " (" + p.Key.Sandbox + ")"
	}
	return text
}

// RunOf returns the run that belongs to an active state, or nil for any other state.
func (p *Promotion) RunOf(s State) *Run {
	return map[State]*Run{Deploying: &p.DeployRun, Verifying: &p.VerifyRun, RollingBack: &p.RollbackRun}[s]
}

// NeedsReview reports whether the promotion used break-glass and has no review.
func (p *Promotion) NeedsReview() bool { return p.Review != nil && p.Review.By == "" }

// NeedsApproval reports whether the promotion waits for an approval.
func (p *Promotion) NeedsApproval() bool {
	return p.State == Waiting && slices.ContainsFunc(p.Decision.Verdict.Unmet(), policy.Condition.AsksUsers)
}

// OnlyResolves reports whether the promotion waits for nothing but the digest of its image.
func (p *Promotion) OnlyResolves() bool {
	closed := p.Decision.Verdict.Unmet()
	return len(closed) == 1 && closed[0].Gate == policy.GateDigest
}

// Ships reports whether a commit is the release's own, or one of the listed changes.
func (p *Promotion) Ships(commit string) bool {
	return p.Commit == commit || slices.ContainsFunc(p.Decision.Changes.Commits, func(c Commit) bool { return c.SHA == commit })
}

// Decision is the leader's evaluation of a promotion's gates. The state stores it and evaluates nothing itself.
type Decision struct {
	Verdict policy.Verdict `json:",omitzero"`
	// Revision identifies the release, configuration, secret versions and policies.
	Revision     string        `json:",omitempty"`
	Changes      Changes       `json:",omitzero"`
	Verify       *Verify       `json:",omitempty"`
	AutoRollback bool          `json:",omitempty"`
	ReviewWithin time.Duration `json:",omitempty"`
	// Resolve is set while the promotion waits for the digest of its release's image.
	Resolve *Resolve `json:",omitempty"`
	// Resumes is set if an approval has opened the hold gate. Success then lifts the hold.
	Resumes bool `json:",omitempty"`
	// Reverifies is set if Verify follows a rollback. Its outcome is recorded on the deployment, and changes nothing else.
	Reverifies bool `json:",omitempty"`
}

// Reviewed identifies what an approver sees: the revision, and the commits that are removed.
func (d Decision) Reviewed() string {
	return strings.TrimSuffix(d.Revision+"-"+d.Changes.Removal(), "-")
}

// Resolve asks a host for the digest of an image tag.
type Resolve struct {
	// Agent is empty while the environment has no usable host.
	Agent ci.AgentID `json:",omitempty"`
}

// Verify is the workflow that verifies a promotion.
type Verify struct {
	service.Verify
	// Repo and Source say where to read the workflow. Repo is empty if no linked repository is known.
	Repo   ci.RepoID `json:",omitempty"`
	Source ci.Source `json:",omitzero"`
}

// MaxCommits is the maximum number of commits that a promotion stores.
const MaxCommits = 50

// Changes lists the commits that a promotion ships.
type Changes struct {
	From    string   `json:",omitempty"` // name of the release that it replaces
	Commits []Commit `json:",omitempty"` // newest first
	More    bool     `json:",omitempty"`
	Unknown string   `json:",omitempty"` // why the commits cannot be listed
	// CommitURL followed by a commit's ID is its page on the forge.
	CommitURL string `json:",omitempty"`
	// Removed lists the commits that the environment runs and the release lacks, newest first.
	Removed     []Commit `json:",omitempty"`
	MoreRemoved bool     `json:",omitempty"`
	// Images lists the changed images that the release was made from.
	Images []ImageChange `json:",omitempty"`
}

// Removal identifies the removed commits. It is empty if there are none, or if Removed does not list them all.
func (c Changes) Removal() string {
	if len(c.Removed) == 0 || c.MoreRemoved {
		return ""
	}
	var commits []byte
	for _, commit := range c.Removed {
		commits = append(commits, commit.SHA...)
	}
	return fmt.Sprintf("%.4x", sha256.Sum256(commits))
}

// ImageChange describes an image that a release was made from, and that the release before it was not.
type ImageChange struct {
	Name string
	// From is the earlier digest, if there is one. To is the new one, followed by its origin, or empty if the image is no longer used.
	From    string `json:",omitempty"`
	To      string
	Commits []Commit `json:",omitempty"`
}

// Commit is a commit that ships.
type Commit struct {
	SHA, Author, Subject string
	Time                 time.Time `json:",omitzero"`
}

// Approval is a user's approval. It counts only while Revision is the promotion's.
type Approval struct {
	User     string
	Revision string
	Note     string `json:",omitempty"`
	At       time.Time
	// Resumes is the Stage.Hold that the promotion waited for when the user approved it.
	Resumes string `json:",omitempty"`
	// Confirms is the Changes.Removal that the user has seen.
	Confirms string `json:",omitempty" level:"10"`
}

// Review is the review that a break-glass promotion needs afterwards.
type Review struct {
	Due  time.Time
	By   string    `json:",omitempty"`
	At   time.Time `json:",omitzero"`
	Note string    `json:",omitempty"`
}

// Run is a workflow run that deploys or verifies. It is Done without an ID if it could not start.
type Run struct {
	ID      ci.RunID `json:",omitempty"`
	Done    bool     `json:",omitempty"`
	Failure string   `json:",omitempty"`
}

// RunFailure returns why a finished run does not count as a deployment or a verification, or "".
// A step that the workflow's own conditions leave out is not part of the run; any other skip fails it.
func RunFailure(r *ci.Run) string {
	passed := false
	for i, s := range r.Steps {
		def := &r.Workflow.Steps[i]
		switch {
		case s.State.Failing():
			return strings.TrimSuffix(fmt.Sprintf("run %s: step %s %s: %s", r.ID, s.ID, s.State, s.Message), ": ")
		case s.State == ci.StepSkipped && (s.Reason == ci.ReasonSkippedByUser || def.Skip != ""):
			return fmt.Sprintf("run %s: step %s was skipped", r.ID, s.ID)
		}
		passed = passed || s.State == ci.StepPassed && !def.Finally
	}
	switch {
	case r.State != ci.RunPassed:
		return fmt.Sprintf("run %s %s", r.ID, r.State)
	case !passed:
		return fmt.Sprintf("run %s: every step was skipped or soft-failed", r.ID)
	}
	return ""
}
