package supervisor

import (
	"context"
	"log/slog"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/internal/testsplit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/logpath"
)

// Deps is what a Supervisor works with.
type Deps struct {
	Dir        string                     // the agent's own; holds journal/ and attempts/
	BootID     string                     // of the kernel: what ran before another one is lost
	Runtimes   map[string]runtime.Runtime // by executor
	Session    Session
	Workspaces Workspaces
	Caches     Caches
	Doors      Doors // nil: steps get no S3 credentials, no API and no Docker socket
	Logs       Logs
	Store      Store
	Disk       Disk // nil: disks are never full
	// Health may be nil for a host without checks.
	Health Health
	// Credentials fetches the plaintext credentials of an attempt, with errors as those of
	// Session. Nil rejects attempts that need any.
	Credentials func(ctx context.Context, attempt ci.AttemptID, fence uint64) (*ci.Credentials, error)
	// SplitTests answers an attempt's encoded testsplit.Request. An error means that a later try may succeed.
	SplitTests func(ctx context.Context, attempt ci.AttemptID, request []byte) (testsplit.Answer, error)
	// UploadSteps adds an attempt's dynamic steps to its run and returns their ids.
	UploadSteps func(ctx context.Context, attempt ci.AttemptID, fence uint64, text []byte) ([]string, error)
	// Inputs restores the artifacts of other steps into a workspace. A ci.Invalid error is a
	// mistake in the workflow. Nil rejects attempts with inputs.
	Inputs func(ctx context.Context, inputs []ci.Input, workspace string, say func(string)) error
	// InputsWithin replaces Inputs if it is set. It waits at most for patience while the bucket is unavailable,
	// and returns the restored paths.
	InputsWithin func(ctx context.Context, patience time.Duration, inputs []ci.Input, workspace string, say func(string)) ([]string, error)
	// Attach returns the network of a hosted service, which stays until release is called and no
	// container uses it. Nil rejects attempts with runs_in.
	Attach func(ctx context.Context, to *ci.Attachment) (network runtime.Network, release func(), err error)
	// Registry returns an attempt's access to the cluster's registry. It may be nil, and may return nil.
	Registry func(ci.AttemptID) runtime.Registry
	// JobEndpoint returns an attempt's token for the endpoint of GitHub Actions jobs, and the directory
	// of its socket. It may be nil, and may return no token.
	JobEndpoint func(ci.AttemptID) (token, dir string)
	// Engines are the host's private Docker engines. Nil rejects attempts that need one.
	Engines Engines
	// Builder installs the program of build steps. Nil rejects them.
	Builder func() (Builder, error)
	// SecretsPrefix, followed by an attempt's id, is the directory for its plaintext. It should
	// be on a file system in memory; default Dir/secrets-.
	SecretsPrefix string
	// Serves says why steps of a tenant do not run here, or returns nil; nil is
	// allowed. It is asked of each attempt before anything is made for it, whatever a
	// coordinator has assigned.
	Serves func(ci.TenantID) error
	// RemoveAll deletes what steps have left; default os.RemoveAll.
	RemoveAll func(path string) error
	// TakeOver lets the agent read all that steps in containers have left in folders; nil
	// where it may do so anyway.
	TakeOver func(ctx context.Context, dirs ...string) error
	Sweeps   []Sweep // beside those of the runtimes, at the start and every minute
	// Trouble says why uploads wait for the bucket right now; nil, or an answer of
	// nil, when none does. People see it with the steps that wait.
	Trouble func() error
	StepEnv map[string]string // added to every step, below everything else
	// MaxAttempts is how many attempts are taken, ever; 0 for any number.
	MaxAttempts int
	// UploadDeadline is how long after its end an attempt waits for the bucket; then it
	// is over with what is there. 0 for ever.
	UploadDeadline time.Duration
	// Refused is for how long the bucket has refused everything; 0 when it does not.
	// Needed with UploadDeadline.
	Refused func() time.Duration
	// Boottime is time since the host's boot, suspensions included. It keeps a
	// step's timeout true over a restart of the agent.
	Boottime func() time.Duration
	Log      *slog.Logger
}

// Disk knows how full the host's disks are.
type Disk interface {
	// Refuses says why no new attempt is taken, or "".
	Refuses() string
	// Full says which disk has nothing left and what to do, or "".
	Full() string
	// Filled says which disk had next to nothing left at some time since, or "".
	Filled(since time.Time) string
	// Relieve makes a little room for the agent itself; false when there is none.
	Relieve() bool
	// Ended tells that an attempt is over.
	Ended()
}

// Session speaks to the coordinators. ci.Conflict and ci.NotFound mean that
// the attempt is not, or no longer, this agent's; every other error is retried.
type Session interface {
	// Accept returns once it is committed that this agent runs the attempt, or
	// with run false when it must not.
	Accept(ctx context.Context, attempt ci.AttemptID, fence uint64) (run bool, want ci.Want, err error)
	// Report returns once the report is committed, or with accepted false when
	// another result stands.
	Report(ctx context.Context, r Report) (accepted bool, err error)
}

// Workspace is where a step works.
type Workspace struct {
	Dir    string // same path inside and outside of containers
	Mirror string // when not empty: to be visible, read-only, at its own path
}

// Workspaces hands out workspaces with the run's code in them. All is
// idempotent by attempt.
type Workspaces interface {
	Prepare(ctx context.Context, a *Assignment, tell func(string)) (Workspace, error)
	// Date makes the files of a workspace newer than what lies in the step's caches.
	Date(ctx context.Context, attempt ci.AttemptID) error
	// Adopt holds a workspace that an earlier agent handed out.
	Adopt(attempt ci.AttemptID, w Workspace)
	Release(attempt ci.AttemptID) error
}

// CredentialWorkspaces are Workspaces that can check out with a tenant's credentials.
type CredentialWorkspaces interface {
	// PrepareWith is Prepare with git credentials. It may create keyDir for key files, and
	// deletes it before it returns.
	PrepareWith(ctx context.Context, a *Assignment, git []ci.GitCredential, keyDir string, tell func(string)) (Workspace, error)
}

// CacheLease is one cache volume in use.
type CacheLease struct {
	Spec   ci.CacheSpec // its key resolved
	Source string       // folder on the host
	Target string       // as the step names it: absolute, or below the workspace
}

// Caches hands out cache volumes. All is idempotent by attempt.
type Caches interface {
	Acquire(ctx context.Context, a *Assignment, workspace string, tell func(string)) ([]CacheLease, error)
	Adopt(a *Assignment, leases []CacheLease)
	Release(attempt ci.AttemptID, passed bool)
}

// S3Grant lets one attempt reach its own LOG_PATH and nothing else.
type S3Grant struct {
	AccessKey, SecretKey string
	Endpoint, Region     string // filled by the doors
}

// Entrance is what a step's doors are opened with.
type Entrance struct {
	Executor  string
	Path      logpath.Path
	Token     string // of the step API
	ReportDir string
	S3        S3Grant // zero: no S3 endpoint for this step
	Docker    bool    // the host's engine through a socket of the step's own
	Lease     string  // folder of the step's lease; empty without one
	// Private is set if the step gets a socket to its private engine.
	Private *PrivateSocket
	// Job is set, with Docker, for a GitHub Actions job on the host's engine.
	Job *JobSocket
}

// JobSocket describes the Docker socket of a GitHub Actions job on the host's engine.
type JobSocket struct {
	// PortsSocket is where the job's runner takes requests to forward published ports.
	PortsSocket string
	// Paths maps directories of the job to their paths on the host.
	Paths map[string]string
}

// PrivateSocket describes a Docker socket that leads to a private engine.
type PrivateSocket struct {
	Caches []CacheLease // which the step's containers may mount
	// Paths maps further directories of the step to their paths in the engine.
	Paths map[string]string
}

// Opened is what a step needs to find its doors.
type Opened struct {
	Folder string  // on the host; holds api.sock
	S3     S3Grant // with region, and endpoint where the step can reach one
	NoS3   string  // why it cannot
	Docker string  // path of the Docker socket on the host; empty without one
}

// Doors are the sockets that steps hold: the step API, the S3 endpoint, the
// Docker socket. They may outlive the agent.
type Doors interface {
	// Open opens what the attempt shall have. Opening it again, also by a later
	// agent, keeps what is open.
	Open(ctx context.Context, a *Assignment, e Entrance) (Opened, error)
	// Puts returns the reports that the attempt has put below its LOG_PATH, by name; nil
	// for one that only the store has.
	Puts(ctx context.Context, attempt ci.AttemptID) (map[string][]byte, error)
	// EngineLost tells whether the Docker engine has gone away under what the attempt did
	// through its Docker socket.
	EngineLost(ctx context.Context, attempt ci.AttemptID) (bool, error)
	// Close ends everything that goes through the doors. What is not open is no error.
	Close(ctx context.Context, a *Assignment) error
}

// Logs opens an attempt's log in a folder, or takes up the one that is there.
type Logs interface {
	Open(attempt ci.AttemptID, dir string, path logpath.Path) (Log, error)
}

// Log is an attempt's log on the agent's disk and on its way to the bucket. It
// is wide because it is one thing from the first record to the last chunk.
type Log interface {
	runtime.Sink
	Room(ctx context.Context) error                     // waits while a store that is slow must first take what is there
	Ending()                                            // the step is over: no more than what the runtime has by now will come
	Cursor() runtime.Cursor                             // just behind the last record taken
	Say(format string, args ...any)                     // a line of the agent's own
	Lacks(format string, args ...any)                   // likewise, on what is missing here: the log is marked as cut
	Last(n int) []logpath.Record                        // its end
	Manifest() (ci.LogManifest, error)                  // of what there is; all of it is on disk then
	Run(ctx context.Context) error                      // ships until everything is in the bucket
	Finish(ctx context.Context) (ci.LogManifest, error) // ends the log and waits for Run
	Close() error
}

// Store takes what an attempt leaves behind. Put calls but PutState wait for
// a bucket that is away.
type Store interface {
	Artifacts(ctx context.Context, at logpath.Path, workspace string, specs []ci.ArtifactSpec, warn func(format string, args ...any)) ([]ci.Artifact, error)
	PutStatus(ctx context.Context, at logpath.Path, s logpath.Status) error
	PutState(ctx context.Context, at logpath.Path, s logpath.State) error
	PutReport(ctx context.Context, key string, data []byte) error
	GetReport(ctx context.Context, key string) ([]byte, error)
}
