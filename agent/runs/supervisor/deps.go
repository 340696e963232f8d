package supervisor

import (
	"context"
	"log/slog"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Deps holds the dependencies and settings of a Supervisor.
type Deps struct {
	Dir      string                     // the agent's directory; holds journal/ and attempts/
	BootID   string                     // the kernel's boot ID; steps that were running under another are lost
	Runtimes map[string]runtime.Runtime // by executor
	// Containers is the entry of Runtimes for ci.ExecutorDocker, or nil if there is none.
	Containers runtime.Containers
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
	// Images passes images between the steps of a run. It may be nil.
	Images Images
	// Builder installs the program of build steps. Nil rejects them.
	Builder func() (Builder, error)
	// SecretsPrefix, followed by an attempt's id, is the directory for its plaintext. It should
	// be on a file system in memory; default Dir/secrets-.
	SecretsPrefix string
	// Serves returns an error if this agent must not run the tenant's steps. It is called before anything is
	// created for an attempt, regardless of what the coordinator assigned. Nil allows all tenants.
	Serves func(ci.TenantID) error
	// RemoveAll deletes files that steps created. The default is os.RemoveAll.
	RemoveAll func(path string) error
	// TakeOver makes the files that a step's container wrote in dirs readable by the agent. It is nil if the
	// agent can read them anyway.
	TakeOver func(ctx context.Context, dirs ...string) error
	Sweeps   []Sweep // additional cleanups, run at startup and every minute
	// Trouble returns the error that currently blocks any upload, or nil. The field may be nil.
	Trouble func() error
	// HostAddress is the address at which container steps reach the host, or empty.
	HostAddress string
	// TroubleOf is Trouble for one attempt. Users see it in that attempt's progress. The field may be nil.
	TroubleOf func(logpath.Path) error
	StepEnv   map[string]string // added to every step, with the lowest precedence
	// MaxAttempts limits the total number of attempts that the supervisor takes. Zero means no limit.
	MaxAttempts int
	// UploadDeadline is how long an attempt waits for the bucket after its step ends. It then finishes with
	// an incomplete upload. Zero means no deadline.
	UploadDeadline time.Duration
	// Refused returns how long all uploads have been failing, or 0 if they are not. It is required with
	// UploadDeadline.
	Refused func() time.Duration
	// Boottime returns the time since the host booted, including suspensions. It keeps a step's timeout
	// accurate across a restart of the agent.
	Boottime func() time.Duration
	Log      *slog.Logger
}

// Disk reports on the free space of the host's disks.
type Disk interface {
	// Refuses returns the reason to reject new attempts, or "".
	Refuses() string
	// Full returns a message that names a full disk and a remedy, or "".
	Full() string
	// Filled returns a message that names a disk that was nearly full at some point after since, or "".
	Filled(since time.Time) string
	// Relieve frees a little reserved space for the agent's own writes, and reports whether it could.
	Relieve() bool
	// Ended is called when an attempt has finished.
	Ended()
}

// Session is the agent's connection to the coordinators. ci.Conflict and ci.NotFound mean that the attempt is
// not, or no longer, assigned to this agent, and ci.Invalid that the request is malformed. The supervisor
// retries all other errors.
type Session interface {
	// Accept returns once the coordinators have committed that this agent runs the attempt. If run is false,
	// the agent must not run it.
	Accept(ctx context.Context, attempt ci.AttemptID, fence uint64) (run bool, want ci.Want, err error)
	// Report returns once the report is committed. If accepted is false, the attempt already has another
	// result.
	Report(ctx context.Context, r wire.Report) (accepted bool, err error)
}

// Workspace is a step's working directory.
type Workspace struct {
	Dir    string // same path inside and outside of containers
	Mirror string // the git mirror, if any; mounted read-only at the same path
}

// Workspaces provides workspaces with the run's code checked out. All methods are idempotent by attempt.
type Workspaces interface {
	// Prepare checks out with a tenant's git credentials. It may create keyDir for key files, and deletes it
	// before it returns. start is nil for a fresh workspace.
	Prepare(ctx context.Context, a *wire.Assignment, start *workspacefiles.Start, git []ci.GitCredential, keyDir string, logLine func(string)) (Workspace, error)
	// Date sets the modification times of a workspace's files so that they are newer than the step's caches.
	Date(ctx context.Context, attempt ci.AttemptID) error
	// RefreshIndex tells git that the sources, of some total size, only have new times.
	RefreshIndex(ctx context.Context, attempt ci.AttemptID, size int64) error
	// Offer lets a dependent's checkout take the attempt's unchanged sources after Release.
	Offer(attempt ci.AttemptID, sources *workspacefiles.Unchanged)
	// Link lends the paths of other workspaces to an attempt; see checkout.Manager.Link.
	Link(ctx context.Context, attempt ci.AttemptID, paths []string, onWait func(path string)) error
	// Adopt reserves a workspace that an earlier agent process gave to the attempt.
	Adopt(attempt ci.AttemptID, w Workspace)
	Release(attempt ci.AttemptID) error
}

// CacheLease is one cache volume in use.
type CacheLease struct {
	Spec   ci.CacheSpec // with its key resolved
	Source string       // directory on the host
	Target string       // as written in the step: absolute, or relative to the workspace
	// Moved means that the directory is at Target instead of Source while the step runs, and needs no mount.
	Moved bool `json:",omitempty"`
}

// Caches provides cache volumes. All methods are idempotent by attempt.
type Caches interface {
	Acquire(ctx context.Context, a *wire.Assignment, workspace string, logLine func(string)) ([]CacheLease, error)
	// AcquireWorkspace returns a working copy with the files that the attempt's workspace has beside its checkout.
	AcquireWorkspace(ctx context.Context, a *wire.Assignment, start *workspacefiles.Start, logLine func(string)) (string, error)
	Adopt(a *wire.Assignment, leases []CacheLease)
	// Aliases returns the paths of other workspaces that the files in the attempt's caches refer to.
	Aliases(attempt ci.AttemptID, workspace string) ([]string, error)
	// Commit stores what the attempt has left, and returns the versions for its report.
	Commit(ctx context.Context, attempt ci.AttemptID, how caches.Ending, logLine func(string)) []ci.CacheResult
	// Unmount frees the attempt's working copies and locks after Commit.
	Unmount(attempt ci.AttemptID)
	// Save uploads the attempt's remote caches, and reports failures to logLine.
	Save(ctx context.Context, attempt ci.AttemptID, logLine func(string))
	// HandOver uploads what later steps need of the attempt's caches, if the host is draining.
	HandOver(ctx context.Context, attempt ci.AttemptID)
	Release(attempt ci.AttemptID, passed bool)
}

// S3Grant lets one attempt reach its own LOG_PATH and nothing else.
type S3Grant struct {
	AccessKey, SecretKey string
	Endpoint, Region     string // set by Doors.Open
}

// Entrance is the configuration of a step's endpoints.
type Entrance struct {
	Executor  string
	Path      logpath.Path
	Token     string // of the step API
	ReportDir string
	S3        S3Grant // zero: no S3 endpoint for this step
	Docker    bool    // give the step its own socket to the host's engine
	Lease     string  // directory of the step's lease; empty without one
	// Paths, if set, lists what the step can mount through either Docker socket.
	Paths *DockerPaths
	// Private is set if the step gets a socket to its private engine.
	Private bool
	// Job is set, with Docker, for a GitHub Actions job on the host's engine.
	Job *JobSocket
	// ToolHits is the directory for the files of Go's cache hits, and ToolToken authorizes the other tools.
	ToolHits, ToolToken string
	// ToolContext is Assignment.ToolContext with the step's environment.
	ToolContext string
}

// JobSocket describes the Docker socket of a GitHub Actions job on the host's engine.
type JobSocket struct {
	// PortsSocket is where the job's runner takes requests to forward published ports.
	PortsSocket string
}

// Opened holds the addresses of a step's open endpoints.
type Opened struct {
	Folder string  // directory on the host that holds api.sock
	S3     S3Grant // has a region and an endpoint if the step can reach one
	NoS3   string  // the reason why the step has no S3 endpoint
	Docker string  // path of the Docker socket on the host; empty without one
}

// Doors manages step endpoints: the step API, the S3 endpoint and the Docker socket. The gateway serves them,
// so they can outlive the agent process.
type Doors interface {
	// Open opens the attempt's endpoints. A repeated call, even from a later agent process, keeps those that
	// are already open.
	Open(ctx context.Context, a *wire.Assignment, e Entrance) (Opened, error)
	// Puts returns the reports that the step has uploaded to its LOG_PATH, by name. A nil body must be read
	// from the store.
	Puts(ctx context.Context, attempt ci.AttemptID) (map[string][]byte, error)
	// EngineLost reports whether the Docker engine became unavailable while the attempt was using its Docker
	// socket.
	EngineLost(ctx context.Context, attempt ci.AttemptID) (bool, error)
	// FinishToolCaches returns once the attempt's tool cache entries are in the bucket. It precedes Close.
	FinishToolCaches(ctx context.Context, attempt ci.AttemptID, passed bool) (uses []ci.ToolCacheUse, warnings []string, err error)
	// ToolCacheNotes returns lines for the step's log that explain its misses. It follows FinishToolCaches.
	ToolCacheNotes(ctx context.Context, attempt ci.AttemptID) ([]string, error)
	// Close closes the endpoints and their connections. It succeeds if they are not open.
	Close(ctx context.Context, a *wire.Assignment) error
}

// Logs creates an attempt's log in a directory, or reopens the existing one.
type Logs interface {
	Open(attempt ci.AttemptID, dir string, path logpath.Path) (Log, error)
}

// Log is an attempt's log, which is spooled on the agent's disk and uploaded to the bucket. The interface is
// large because one object covers the log from its first record to its last chunk.
type Log interface {
	runtime.Sink
	Room(ctx context.Context) error                     // blocks until a slow store has caught up with the spool
	Rebooted()                                          // signals that the files may be older than the uploads
	Ending()                                            // signals that the step has ended; only buffered output follows
	Cursor() runtime.Cursor                             // the position after the last record written
	Say(format string, args ...any)                     // appends a line from the agent
	Lacks(format string, args ...any)                   // is like Say, and marks the log as truncated
	Last(n int) []logpath.Record                        // returns the last n records
	Manifest() (ci.LogManifest, error)                  // flushes the log to disk and describes it
	Run(ctx context.Context) error                      // uploads until the complete log is in the bucket
	Finish(ctx context.Context) (ci.LogManifest, error) // ends the log and waits for Run
	Close() error
}

// Store reads an attempt's inputs from the bucket, and saves its results there.
// The Put methods, except PutState, wait while the bucket is unavailable.
type Store interface {
	// Inputs restores the artifacts of other steps into a workspace, and returns their paths. It waits at most for
	// timeout while the bucket is unavailable. A ci.Invalid error is a mistake in the workflow.
	Inputs(ctx context.Context, timeout time.Duration, inputs []ci.Input, workspace string, logLine func(string)) ([]string, error)
	// KeepCopies makes the upload of an attempt's artifacts keep copies, which Inputs uses in place of the bucket.
	KeepCopies(at logpath.Path)
	// Artifacts uploads a step's files. It passes test reports and annotations through mask, unless that is nil.
	Artifacts(
		ctx context.Context, at logpath.Path, workspace string, specs []ci.ArtifactSpec,
		mask func(data []byte, isXML bool) ([]byte, bool), warn func(format string, args ...any),
	) ([]ci.Artifact, error)
	// JobArtifacts is Artifacts for a GitHub Actions job. It also lists those that the job has uploaded itself.
	JobArtifacts(
		ctx context.Context, at logpath.Path, workspace string, specs []ci.ArtifactSpec,
		mask func(data []byte, isXML bool) ([]byte, bool), warn func(format string, args ...any),
	) ([]ci.Artifact, error)
	PutStatus(ctx context.Context, at logpath.Path, s logpath.Status) error
	PutState(ctx context.Context, at logpath.Path, s logpath.State) error
	PutReport(ctx context.Context, key string, data []byte) error
	GetReport(ctx context.Context, key string) ([]byte, error)
}
