package ci

import "time"

// AttemptState is the state of an attempt. It is a rank: an attempt only ever
// moves to a higher one, and a terminal state is final.
//
//	QUEUED -> ASSIGNED -> ACCEPTED -> PREPARING -> RUNNING -> REPORTING
//	   |         |           |           |            |           |
//	   |         |           |           |            |           +-> SUCCEEDED | FAILED
//	   |         |           +-----------+------------+-----------+-> CANCELED | TIMED_OUT | LOST
//	   |         |           +-----------+-> REJECTED   (before the user's process)
//	   |         +-> UNACCEPTED                         (no accept in time)
//	   +-> CANCELED                                     (never left the queue)
type AttemptState int

// The attempt states; the numbers are stored and never change.
const (
	AttemptQueued     AttemptState = 10
	AttemptAssigned   AttemptState = 20
	AttemptAccepted   AttemptState = 30
	AttemptPreparing  AttemptState = 40
	AttemptRunning    AttemptState = 50
	AttemptReporting  AttemptState = 60
	AttemptSucceeded  AttemptState = 100
	AttemptFailed     AttemptState = 110
	AttemptCanceled   AttemptState = 120
	AttemptTimedOut   AttemptState = 130
	AttemptUnaccepted AttemptState = 140
	AttemptRejected   AttemptState = 145
	AttemptLost       AttemptState = 150
)

// AttemptStates lists every state by rank.
var AttemptStates = []AttemptState{
	AttemptQueued, AttemptAssigned, AttemptAccepted, AttemptPreparing, AttemptRunning,
	AttemptReporting, AttemptSucceeded, AttemptFailed, AttemptCanceled, AttemptTimedOut,
	AttemptUnaccepted, AttemptRejected, AttemptLost,
}

// Terminal reports whether the state is final.
func (s AttemptState) Terminal() bool { return s >= AttemptSucceeded }

// Next returns to and true if an attempt in state s may move there, and otherwise s and false. Callers can thus
// ignore stale and repeated reports.
func (s AttemptState) Next(to AttemptState) (AttemptState, bool) {
	switch {
	case s.Terminal() || to <= s:
		return s, false
	case to == AttemptUnaccepted && s != AttemptAssigned:
		return s, false // only an assigned attempt can go unaccepted
	case to == AttemptRejected && (s < AttemptAssigned || s >= AttemptRunning):
		return s, false // the user's process has started, or no agent was assigned
	case s == AttemptQueued && to != AttemptAssigned && to != AttemptCanceled:
		return s, false // a queued attempt can only be assigned or canceled
	case (to == AttemptSucceeded || to == AttemptFailed) && s < AttemptAccepted:
		return s, false // user code starts only after the accept is committed
	}
	return to, true
}

// String returns the state's name in JSON.
func (s AttemptState) String() string {
	switch s {
	case AttemptQueued:
		return "queued"
	case AttemptAssigned:
		return "assigned"
	case AttemptAccepted:
		return "accepted"
	case AttemptPreparing:
		return "preparing"
	case AttemptRunning:
		return "running"
	case AttemptReporting:
		return "reporting"
	case AttemptSucceeded:
		return "succeeded"
	case AttemptFailed:
		return "failed"
	case AttemptCanceled:
		return "canceled"
	case AttemptTimedOut:
		return "timed_out"
	case AttemptUnaccepted:
		return "unaccepted"
	case AttemptRejected:
		return "rejected"
	case AttemptLost:
		return "lost"
	}
	return "unknown"
}

// Want is an attempt's desired state, which only the coordinator writes. It only moves forward: run, then cancel or
// timeout.
type Want int

// The desired states.
const (
	WantRun Want = iota
	WantCancel
	WantTimeout
)

// String returns the desired state's name in JSON.
func (w Want) String() string { return [...]string{"run", "cancel", "timeout"}[w] }

// Attempt is one try of a step on one agent. Its fence is a counter in the state, raised by every assignment; number
// and fence determine its path in S3.
type Attempt struct {
	ID         AttemptID
	Number     int // 1, 2, ... within its step
	Generation int
	Fence      uint64
	Agent      AgentID
	State      AttemptState // written from the agent's reports
	Want       Want         // written by the coordinator
	WantReason Reason
	// Outcome is the terminal state that the exit decided, committed before logs and artifacts are fully uploaded;
	// zero until then.
	Outcome     AttemptState
	Reason      Reason
	Message     string
	Exited      bool
	ExitCode    int
	ImageDigest string
	Resources   Resources // what is reserved for it; also its limits
	PreferOther bool      // prefer an agent that ran none of the earlier attempts
	Log         LogManifest
	Artifacts   []Artifact
	Outputs     map[string]string
	Progress    float64 // 0..1 of the step's own report
	Note        string  // message of the step's own report
	Usage       Usage

	// Trust is the run's trust level when the attempt was assigned.
	Trust Trust `json:",omitempty"`
	// MissingSecrets names the optional secrets that were unavailable when the attempt was assigned.
	MissingSecrets []string `json:",omitempty"`
	// SecretVersions is a digest of the versions of its secrets at the assignment, and not of their values.
	SecretVersions string `json:",omitempty"`
	// Target is the deployment that a step with RunsIn runs beside, fixed when it is queued.
	Target *Target `json:",omitempty"`
	// IssuedAt is the Unix time of the attempt's ID tokens; zero without any.
	IssuedAt int64 `json:",omitempty"`
	// Placement is set for a job of a GitHub Actions workflow.
	Placement *ActionsPlacement `json:",omitempty"`
	// Reused is set if the attempt ran on no agent, and has the result of another. Its log and artifacts are those of the other.
	Reused *ReusedAttempt `json:",omitempty"`
	// ServiceDigests has the digests of the images of the services that started, in order.
	ServiceDigests []string `json:",omitempty"`
	// ToolCaches comes with the final report.
	ToolCaches []ToolCacheUse `json:",omitempty"`
	// Preparation comes with the report of the outcome.
	Preparation []PreparationPart `json:",omitempty"`
	// UnsavedCaches is retired. It has the IDs of the changes to remote caches that an earlier release could not upload.
	UnsavedCaches []string `json:",omitempty"`
	// Caches comes with the report of the outcome.
	Caches []CacheResult `json:",omitempty"`
	// Images has the image names that the attempt has left for its dependents.
	Images []ImageResult `json:",omitempty"`
	// AgentName and Zone describe the host at the time of the assignment. They are empty in older records.
	AgentName string `json:",omitempty"`
	Zone      string `json:",omitempty"`
	// Platform is that of the host, unless it is DefaultPlatform. Read it with HostPlatform.
	Platform string `json:",omitempty"`
	// NewHost means that a pool started a host for the attempt.
	NewHost bool `json:",omitempty"`
	// TookShare is set once a shard has received its share of a plan that is Tracked.
	TookShare bool `json:",omitempty"`
	// Shell is set once a user has opened a shell in the attempt.
	Shell bool `json:",omitempty"`

	NotBefore    ClusterTime // backoff: not assigned earlier
	QueuedSince  ClusterTime
	AssignedAt   ClusterTime // deadlines count from these
	AcceptedTime ClusterTime
	WantTime     ClusterTime `cbor:",omitempty"` // when Want was written
	RunningTime  ClusterTime `cbor:",omitempty"` // when the user's process was first reported as running
	QueuedAt     time.Time   // wall, for display
	StartedAt    time.Time   // wall, by the agent's clock
	FinishedAt   time.Time   // wall
}

// Decided returns the terminal state that counts: the state itself once
// terminal, else the outcome that the exit decided, else zero.
func (a *Attempt) Decided() AttemptState {
	if a.State.Terminal() {
		return a.State
	}
	return a.Outcome
}

// Live reports whether the attempt may still hold something on its agent.
func (a *Attempt) Live() bool { return !a.State.Terminal() }

// WholeLog returns the manifest of a fully uploaded log. It returns the zero value if the log may be incomplete,
// because the agent sent no final report or sent it before the upload finished.
func (a *Attempt) WholeLog() LogManifest {
	if a.State.Terminal() && a.State != AttemptLost && a.State != AttemptRejected && !a.Log.Truncated {
		return a.Log
	}
	return LogManifest{}
}

// LogManifest summarizes an attempt's log.
type LogManifest struct {
	Lines, Bytes int64
	Chunks       int
	SHA256       string // of the log's text: every record's bytes and a newline
	Truncated    bool
}

// Artifact is a file kept in S3.
type Artifact struct {
	Path   string // below artifacts/
	Size   int64  // bytes
	SHA256 string // hex
}
