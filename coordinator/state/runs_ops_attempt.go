package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// QueueAttempt queues a new attempt of a step.
type QueueAttempt struct {
	Run         ci.RunID
	Step        string
	Attempt     ci.AttemptID
	Generation  int // must match the step's generation, unless it is 0
	NotBefore   ci.ClusterTime
	Resources   ci.Resources
	PreferOther bool // prefer an agent that ran none of the earlier attempts

	// Service and Sandbox are the rendered choices of a step with runs_in.
	Service string `json:",omitempty"`
	Sandbox string `json:",omitempty"`
	// Placement is set for a job of a GitHub Actions workflow.
	Placement *ci.ActionsPlacement `json:",omitempty"`
}

// AssignAttempt gives a queued attempt to an agent and raises the fence.
// Resources is what is reserved; the zero value keeps what was queued.
type AssignAttempt struct {
	Run       ci.RunID
	Step      string
	Attempt   ci.AttemptID
	Agent     ci.AgentID
	Resources ci.Resources

	// AgentName and Zone are kept in the attempt, which outlives the agent's row.
	AgentName string `json:",omitempty"`
	Zone      string `json:",omitempty"`
	// SecretVersions becomes that of the attempt.
	SecretVersions string `json:",omitempty"`
	// Platform becomes that of the attempt.
	Platform string `json:",omitempty"`
}

// AcceptAttempt records that the agent has accepted the attempt. User code may start only after it is committed.
type AcceptAttempt struct {
	Run         ci.RunID
	Step        string
	Attempt     ci.AttemptID
	Fence       uint64
	Agent       ci.AgentID
	Incarnation uint64
}

// Progress is a batch of status updates that decide no outcome. Items that are stale or name an unknown attempt are
// ignored, because newer ones follow.
type Progress struct{ Items []ProgressItem }

// ProgressItem is the status update of one attempt.
type ProgressItem struct {
	Run         ci.RunID
	Step        string
	Attempt     ci.AttemptID
	Fence       uint64
	Agent       ci.AgentID
	Incarnation uint64
	State       ci.AttemptState // preparing, running or reporting
	StartedAt   time.Time
	Progress    float64 // 0..1
	Note        string
	ImageDigest string
	Usage       ci.Usage
	// ClearNote makes an empty Note replace the attempt's. Without it, an empty Note changes nothing.
	ClearNote bool `json:",omitempty"`
}

// The phases of ReportAttempt.
const (
	PhaseRejected = "rejected" // infrastructure failed before the user's process
	PhaseExited   = "exited"   // the outcome is known; logs and artifacts are still uploading
	PhaseFinal    = "final"    // everything is in the bucket
)

// ReportAttempt is an agent's report of how an attempt ended. An identical replay is no error; any other report of a
// decided attempt is a ci.Conflict.
type ReportAttempt struct {
	Run         ci.RunID
	Step        string
	Attempt     ci.AttemptID
	Fence       uint64
	Agent       ci.AgentID
	Incarnation uint64 // 0 for the coordinator's own report from status.json: not checked
	Phase       string
	Outcome     ci.AttemptState // succeeded, failed, canceled, timed_out or lost; rejected with PhaseRejected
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
	ServiceDigests []string             `json:",omitempty"`
	ToolCaches     []ci.ToolCacheUse    `json:",omitempty"`
	Preparation    []ci.PreparationPart `json:",omitempty"`
	UnsavedCaches  []string             `json:",omitempty"`
	Caches         []ci.CacheResult     `json:",omitempty"`
	Images         []ci.ImageResult     `json:",omitempty"`
}

// WantAttempt sets an attempt's desired state, which tells its agent to stop it. An attempt that is not accepted yet
// ends immediately.
type WantAttempt struct {
	Run     ci.RunID
	Step    string
	Attempt ci.AttemptID
	Want    ci.Want
	Reason  ci.Reason
}

// LoseAttempt marks an attempt as lost because its agent is unreachable. A committed outcome is kept, unless the
// step's artifacts are still missing.
type LoseAttempt struct {
	Run     ci.RunID
	Step    string
	Attempt ci.AttemptID
	Fence   uint64
	Reason  ci.Reason
	Message string
}

// UnacceptAttempt revokes an assignment that the agent did not accept in time.
type UnacceptAttempt struct {
	Run     ci.RunID
	Step    string
	Attempt ci.AttemptID
	Fence   uint64
}
