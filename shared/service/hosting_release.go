package service

import (
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Release is an immutable version of a service: an image or artifacts, and the
// service file that goes with them.
type Release struct {
	ID      string
	Service string
	Number  int // within the service; assigned by the state
	Tenant  ci.TenantID
	File    File
	// Image is the reference as it was given.
	Image string `json:",omitempty"`
	// Digest is what instances run: REPOSITORY@sha256:..., or the image ID of an
	// image that is in no registry. For a tag, the first host that pulls it sets
	// Digest, once.
	Digest string `json:",omitempty"`
	// Platforms has those of the image as OS/ARCH, sorted. For an image of another registry, the first host that pulls it sets them.
	Platforms []string `json:",omitempty"`

	// Artifacts locates the files of the build steps that File.Release names.
	Artifacts []ci.Input `json:",omitempty"`

	Trust  ci.Trust  `json:",omitempty"`
	Run    ci.RunID  `json:",omitempty"` // that built it
	Repo   ci.RepoID `json:",omitempty"`
	Source ci.Source `json:",omitzero"`

	CreatedBy ci.Actor
	CreatedAt time.Time

	// Manual is the manual input that Run had when it built the release.
	Manual []ci.ManualInput `json:",omitempty"`
	// Provenance is set if a run built the release. It has no part in gates.
	Provenance *Provenance `json:",omitempty"`
	// Change describes the commit, and RunName is the name of the run that built it. They have no part in gates.
	Change  *ci.Change `json:",omitempty"`
	RunName string     `json:",omitempty"`

	// Link is the key of Repo, which keeps the link's secrets with the release after an unlinking.
	Link ci.LinkKey `json:",omitempty"`
	// Images are the images that the release was made from. It inherits their origins.
	Images []ci.UsedImage `json:",omitempty"`
	// NotBuilt is set if Run has only named the image, and no run has built it.
	NotBuilt bool `json:",omitempty"`

	// OfJobs is set if the GitHub Actions jobs of Run deploy the release. It then has no image.
	OfJobs bool `json:",omitempty"`

	// Lacks has the numbers of the earlier protected releases whose commits this protected release does not contain.
	Lacks []int `json:",omitempty"`
	// Outdated is set if one of those contains this release's commit, or if its ref no longer does.
	Outdated bool `json:",omitempty"`
	// Path is the service file in the linked directory. It is empty if that is unknown, as in most releases of 0.8.0.
	Path string `json:",omitempty"`

	// Deleted is set once a user has deleted the release. It then cannot be deployed, and keeps no
	// image or artifacts. The record stays, because gates, histories and release numbers depend on it.
	Deleted *Deletion `json:",omitempty"`
}

// Deletion records who deleted a release.
type Deletion struct {
	By ci.Actor
	At time.Time
}

// Name returns the short name that users see, such as r12.
func (r *Release) Name() string { return "r" + strconv.Itoa(r.Number) }

// DeploymentKind says why a deployment was made.
type DeploymentKind string

// The kinds of deployment.
const (
	KindDeploy DeploymentKind = "deploy"
	// KindRollback restores an earlier deployment's release and configuration, with
	// its secret versions or the current ones. It skips Before and the canary.
	KindRollback DeploymentKind = "rollback"
	// KindRestart replaces the instances of the current release, with the current
	// secret versions. It skips Before and the canary.
	KindRestart DeploymentKind = "restart"
)

// Phase is the stage of a deployment.
type Phase string

// The phases, in order.
const (
	PhasePulling   Phase = "pulling"
	PhaseMigrating Phase = "migrating" // Config.Before runs
	PhaseCanary    Phase = "canary"
	PhaseRolling   Phase = "rolling"
	// PhaseWorkflow waits for the outcome of Config.Workflow.
	PhaseWorkflow  Phase = "workflow"
	PhaseSucceeded Phase = "succeeded"
	PhaseFailed    Phase = "failed"
	PhaseCanceled  Phase = "canceled"
)

// Terminal reports whether the deployment has ended.
func (p Phase) Terminal() bool { return p == PhaseSucceeded || p == PhaseFailed || p == PhaseCanceled }

// Deployment is one rollout of a release to an environment.
type Deployment struct {
	ID      string
	Key     Key
	Number  int // within the key
	Tenant  ci.TenantID
	Kind    DeploymentKind
	Release string // ID
	Config  Config
	Secrets []PinnedSecret `json:",omitempty"`
	// Restores is the number of the deployment that a rollback restores.
	Restores int `json:",omitempty"`
	// ResetsScale says that success ends the service's Scale override.
	ResetsScale bool `json:",omitempty"`
	// KeepFailed keeps an instance for investigation, out of rotation: one of this
	// deployment if it fails, or for a rollback one of the deployment it replaces.
	KeepFailed time.Duration `json:",omitempty"`
	Note       string        `json:",omitempty"`
	// Bound maps each bare name in Config.Peers and Config.Allow to the tenant whose service it
	// means. A deployment from before level 4 gets an entry when the name changes its owner.
	Bound map[string]ci.TenantID `json:",omitempty"`

	// Process is set only in the results of For.
	Process string `json:"-" cbor:"-"`

	Phase      Phase
	PhaseSince ci.ClusterTime
	// Reason says why the deployment failed or was canceled.
	Reason string `json:",omitempty"`
	// Verification decides whether the deployment is a rollback target and a stable peer. A rollback or
	// a restart inherits it, so show users OwnVerification instead.
	Verification Verification `json:",omitempty"`
	// Reverification is the outcome of verifying a rollback.
	Reverification Verification `json:",omitempty"`
	// Canary is set once a canary with Update.MaxErrorRate has been judged.
	Canary CanaryVerdict `json:",omitzero"`

	// ApprovedBy lists the users who approved its promotion, which is deleted before the deployment is.
	ApprovedBy []string `json:",omitempty"`

	By         ci.Actor
	StartedAt  time.Time
	FinishedAt time.Time `json:",omitzero"`
}

// Verification is the outcome of verifying a deployment. It is empty until then.
type Verification string

// The outcomes of verification.
const (
	VerificationPassed Verification = "passed"
	VerificationFailed Verification = "failed"
)

// OwnVerification returns the outcome of verifying this deployment, never that of one that it restores or restarts.
func (d *Deployment) OwnVerification() Verification {
	if d.Kind == KindDeploy {
		return d.Verification
	}
	return d.Reverification
}

// PinnedSecret is the version of a secret or registry credential that a deployment uses.
type PinnedSecret struct {
	ID      ci.SecretID
	Version int
}

// StalledReason starts the Reason of a rollout that has waited too long, for example for a host or a quota.
const StalledReason = "no progress for "

// Stalled reports whether the rollout has failed without a fault of its instances.
func (d *Deployment) Stalled() bool {
	return d != nil && d.Phase == PhaseFailed && strings.HasPrefix(d.Reason, StalledReason)
}
