package supervisor

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Index is the version of a coordinator's set of assignments. The epoch increases when the cluster's state is
// restored or recovered.
type Index struct{ Epoch, Applied uint64 }

// Before reports whether i is older than o.
func (i Index) Before(o Index) bool {
	return i.Epoch < o.Epoch || i.Epoch == o.Epoch && i.Applied < o.Applied
}

// Assignment holds everything needed to run one attempt. Its fields match those of wire.Assignment, in order,
// so that the two types are convertible.
type Assignment struct {
	Attempt    ci.AttemptID
	Fence      uint64
	Number     int
	Generation int
	Tenant     ci.TenantID
	Run        ci.RunID
	RunState   ci.RunState // the run's state as a finally step sees it
	RunReason  ci.Reason
	Workflow   string
	Step       ci.Step // rendered; its Env holds the workflow's too
	Source     ci.Source
	Params     map[string]string
	Outputs    map[string]string // STEP_<ID>_<OUTPUT> of earlier steps
	LogPath    string            // s3://..., no trailing slash
	CacheSeed  string            // the tenant's secret from which cache names are derived
	Fork       bool
	Want       ci.Want
	WantReason ci.Reason
	State      ci.AttemptState // the coordinator's view when it sent the assignment; 0 from older versions

	Trust       ci.Trust        `json:",omitempty"`
	Restricted  bool            `json:",omitempty"` // no host access
	Credentials bool            `json:",omitempty"` // Deps.Credentials has values for it
	Requires    []ci.Capability `json:",omitempty"`
	NoCache     bool            `json:",omitempty"` // a build step skips the layer cache
	WorkflowKey string          `json:",omitempty"` // replaces Workflow in the names of caches
	Partition   string          `json:",omitempty"` // separates the engines and build caches of one trust level
	Platform    string          `json:",omitempty"` // of this host as the coordinators know it; empty for ci.DefaultPlatform

	CacheRemovals []ci.CacheRemoval   `json:",omitempty"` // of the tenant, for a step with caches
	ToolCaches    []ci.ToolCacheGrant `json:",omitempty"`
	ToolContext   []byte              `json:",omitempty"`

	CacheAncestors []string `json:",omitempty"` // the earlier steps with remote caches, for a step with one
	UnsavedCaches  []string `json:",omitempty"` // from their reports

	Inheritance *ci.Inheritance `json:",omitempty"`
}

// Phases of a report.
const (
	PhaseRejected = "rejected" // an infrastructure error before the user's process
	PhaseExited   = "exited"   // the outcome is known, but the log and artifacts are still uploading
	PhaseFinal    = "final"    // everything is in the bucket
)

// Report is a result of an attempt, which the coordinator commits. Its fields match those of wire.Report, in
// order.
type Report struct {
	Attempt     ci.AttemptID
	Fence       uint64
	Phase       string
	Outcome     ci.AttemptState // terminal; zero when rejected
	Reason      ci.Reason
	Message     string
	Exited      bool
	ExitCode    int
	Outputs     map[string]string
	Log         ci.LogManifest
	Artifacts   []ci.Artifact
	StartedAt   time.Time
	FinishedAt  time.Time
	ImageDigest string
	Usage       ci.Usage
	// ServiceDigests is ci.Attempt.ServiceDigests.
	ServiceDigests []string
	ToolCaches     []ci.ToolCacheUse
	Preparation    []ci.PreparationPart
	UnsavedCaches  []string
	Caches         []ci.CacheResult
	Images         []ci.ImageResult
}

// Progress is the live status of an attempt. Every heartbeat repeats it, so delivery may fail. Its fields
// match those of wire.Progress, in order.
type Progress struct {
	Attempt     ci.AttemptID
	Fence       uint64
	State       ci.AttemptState // preparing, running or reporting
	StartedAt   time.Time
	Progress    float64 // 0..1, as reported by the step
	Note        string
	ImageDigest string
	Usage       ci.Usage
}
