// Package runtime is what an agent needs of a thing that runs steps: seven
// methods, each idempotent by attempt, so that a worker that crashed anywhere
// may simply call again.
package runtime

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// Runtime runs one attempt of a step. Every method may be repeated after a
// crash of the agent at any point and then finds what the first call made.
// Errors of Prepare mean that no user code ran: the attempt is REJECTED; a
// *Problem carries the reason.
type Runtime interface {
	// Prepare makes everything that can be made before user code may start:
	// pulls the image, creates the container or the process' folder.
	Prepare(ctx context.Context, s Spec) (Handle, error)
	// Start lets the user's code run. Starting what runs or ran is no error. A
	// command that cannot be executed is none either: it is the step's own
	// failure, and Wait answers 127 or 126 with a message.
	Start(ctx context.Context, h Handle) error
	// Wait returns how the user's code ended, also when it ended long ago. Before
	// Start it answers a ci.Conflict.
	Wait(ctx context.Context, h Handle) (Exit, error)
	// Logs hands every record after since to the sink, in order, exactly once,
	// until the code has ended and everything is read, or ctx ends.
	Logs(ctx context.Context, h Handle, since Cursor, sink Sink) error
	// Stop sends the signal (name such as SIGTERM), waits the grace, then kills
	// the whole tree. It returns once nothing of the attempt runs any more. After
	// it, a Start that comes late runs nothing.
	Stop(ctx context.Context, h Handle, signal string, grace time.Duration) error
	// Remove deletes everything the runtime made for the attempt; it kills what
	// still runs. Removing what is gone is no error.
	Remove(ctx context.Context, h Handle) error
	// List finds every attempt of this cluster and agent that still has
	// something on the host.
	List(ctx context.Context) (map[ci.AttemptID]Handle, error)
	// Sweep removes the unused resources that belong to no attempt, or that List cannot attribute to one. It runs when
	// an agent starts and every minute, concurrently with all other methods, and touches nothing of a live attempt.
	Sweep(ctx context.Context) error
	// Sample returns what the attempt has used so far, with its current memory. It is cheap enough to be called
	// every second. A ci.NotFound error means that there is nothing to sample, now or later.
	Sample(ctx context.Context, h Handle) (ci.Usage, error)
	// CanAlias reports whether the runtime can provide Spec.Aliases on this host.
	CanAlias() bool
}

// Containers is the Runtime of the docker executor, which also has images and services.
type Containers interface {
	Runtime
	// PullAhead gets the images of a spec ahead of Prepare. It keeps them until keep ends.
	PullAhead(ctx, keep context.Context, s Spec) error
	// PreventStart aborts a start in progress. It returns true if the step's command has not run, and now never will.
	PreventStart(h Handle) bool
	// Written returns the bytes that the attempt's containers hold in their own file systems.
	Written(ctx context.Context, h Handle) (int64, error)

	// StartService starts one of Spec.Services and returns once it is ready. If it exits or its timeout passes first, the
	// error is a *Problem with ci.ReasonServiceUnready. Prepare creates the services, and Remove deletes them if
	// Handle.Services is set.
	StartService(ctx context.Context, attempt ci.AttemptID, s Service) error
	// ServiceLacksHealthCheck reports whether the image of a started service defines no readiness check.
	ServiceLacksHealthCheck(ctx context.Context, attempt ci.AttemptID, id string) bool
	// ServiceLog writes a service's output so far to the sink. If the service has exited, exit
	// says how. The error is ci.NotFound for a service that was never started.
	ServiceLog(ctx context.Context, attempt ci.AttemptID, id string, sink Sink) (exit string, err error)
	// ServiceLogAfter is ServiceLog for the records after the one with the given cursor.
	ServiceLogAfter(ctx context.Context, attempt ci.AttemptID, id string, after Cursor, sink Sink) error
}

// Spec is what to run.
type Spec struct {
	Attempt    ci.AttemptID
	Tenant     ci.TenantID
	Run        ci.RunID
	Step       string
	Image      string // docker only
	Pull       ci.PullPolicy
	Script     string   // run by Shell when non-empty
	Shell      []string // argv of the interpreter, the script's path is appended; default /bin/sh -e
	Command    []string // argv; without Script and Command the image's own entry point runs
	Env        []string // KEY=VALUE, complete and in order
	WorkDir    string
	Mounts     []Mount
	Resources  ci.Resources
	StopSignal string
	// Network is what the step sees of the network; docker only, default bridge.
	Network ci.NetworkMode
	// DockerSocket says that the step speaks to the engine through a socket which
	// labels whatever is made with the attempt: Remove then takes that along.
	DockerSocket bool
	// Dir is the attempt's own folder on the host (exists, mode 0755). The
	// runtime may keep files in Dir/runtime.
	Dir string
	// Lease is the folder of the attempt's lease (package stepinit), which the agent
	// renews and the step must not outlive; empty without one.
	Lease string
	// Say puts a line of the agent's own into the step's log; nil is allowed.
	Say func(line string) `json:"-"`
	// NewOwner is told the IDs with which the step will see the workspace's files, before they change. A negative gid stays. Optional.
	NewOwner func(uid, gid int) `json:"-"`
	// Writable are folders on the host that the step's user must be able to
	// write; the runtime gives them, with what is in them at Prepare, to the
	// image's numeric user, or opens them.
	Writable []string
	// Workspace is the directory of Writable that the step's user must also own. It may be empty.
	Workspace string `json:",omitempty"`
	// Replaced are mounts that start with the image's files at their targets. Their sources are below Writable.
	Replaced []Mount
	// Aliases are further paths at which the step sees its workspace, which is their Source, with the mounts in it.
	// A process step can have them only if the agent can create a mount namespace.
	Aliases []Mount `json:",omitempty"`
	// NetworkOf is the ID of a container whose network and host names the step shares, or empty.
	NetworkOf string
	// HostNetwork gives a builder the host's network. No workflow can ask for it.
	HostNetwork bool `json:",omitempty"`
	// Shared are such folders that steps of other users write as well: they are
	// opened for all.
	Shared []string
	// EnvFile is a file on the host with secret variables (stepinit.WriteEnv), which replace
	// those of Env. The runtime avoids storing them anywhere else. Empty without any.
	EnvFile string `json:",omitempty"`
	// Registries are the tenant's logins for pulling the image.
	Registries []ci.RegistryLogin `json:"-"`
	// Restricted denies the host's registry logins, and cached images that the tenant could
	// not pull itself.
	Restricted bool `json:",omitempty"`
	// OwnNetwork keeps the step out of network sandboxes, which other steps use too.
	OwnNetwork bool `json:",omitempty"`
	// ExtraHosts are NAME:ADDRESS entries for /etc/hosts. A step with any uses no network sandbox.
	ExtraHosts []string `json:",omitempty"`
	// Services run beside the step; see ServiceRunner.
	Services []Service `json:",omitempty"`
	// OnAttemptNetwork puts the step on its AttemptNetwork even without Services. It needs DockerSocket.
	OnAttemptNetwork bool `json:",omitempty"`
	// Join is the network of a hosted service, which the step uses instead of the steps' own.
	Join *Network `json:",omitempty"`
	// Registry is the access to the cluster's registry. It is nil if the engine cannot reach that.
	Registry Registry `json:"-"`
	// Tags has the digests that tags mean in the step's run. Without it, a tag that the host has is not looked up.
	Tags runimage.Tags `json:"-"`
	// Fork marks a fork's run, which must not use the cached cluster images of its tenant.
	Fork bool `json:",omitempty"`
	// CgroupParent is the control group that the step's container shares with its private engine.
	CgroupParent string `json:",omitempty"`
	// NoDevices denies the step's container the creation of device nodes. Its private engine could open them.
	NoDevices bool `json:",omitempty"`
	// User replaces the user of the image; docker only.
	User string `json:",omitempty"`
	// Builder runs Command in an empty image instead of Image.
	Builder bool `json:",omitempty"`
}

// AttemptNetwork returns the name of the network that a step shares only with its own containers.
func AttemptNetwork(id ci.AttemptID) string { return "slipway-" + string(id) }

// Registry is the access of an attempt or a service to the cluster's registry.
type Registry interface {
	// Login returns the address of the agent's loopback endpoint, with credentials.
	Login() ci.RegistryLogin
	// Resolve returns the digest of a tag or digest in a repository (TENANT/NAME), if the caller may read it.
	Resolve(ctx context.Context, repository, reference string) (digest string, err error)
}

// Network is an existing network of the container engine.
type Network struct {
	Name       string
	ExtraHosts []string // NAME:ADDRESS
}

// Mount makes a path of the host visible to the step. The process runtime
// only accepts mounts whose Source equals Target, or makes Target a symlink
// inside the attempt's own folders.
type Mount struct {
	Source, Target string
	ReadOnly       bool
}

// HomePrefix starts a Mount's Target that is below the home directory of the image's user.
const HomePrefix = "~/"

// Handle names what a runtime made for an attempt; it is journalled as JSON.
type Handle struct {
	Attempt     ci.AttemptID
	Runtime     string // docker or process
	ID          string // container id, or the folder of the process
	ImageDigest string // repo@sha256:..., or the image's id where it has no digest
	Image       string `json:",omitempty"` // the image's id
	// Record is the folder where the init of a container keeps its exit record;
	// empty where there is none.
	Record string `json:",omitempty"`
	// Sandbox is the container whose network the step joined; empty without one.
	Sandbox string `json:",omitempty"`
	// DockerSocket is Spec.DockerSocket: there may be things that the step made.
	DockerSocket bool `json:",omitempty"`
	// Services says that the attempt may have services and a network of its own.
	Services bool `json:",omitempty"`
	// ServiceDigests has the ImageDigest of each service, in order and separated by spaces.
	ServiceDigests string `json:",omitempty"`
}

// Exit is how user code ended. Reason is set where the runtime knows better
// than the exit code: oom, docker_restarted, self_fenced, infra.
type Exit struct {
	Code    int
	Reason  ci.Reason
	Message string
	At      time.Time
	// Usage is of all that ran, zero where the runtime cannot tell at the end.
	Usage ci.Usage
}

// OutputLostText ends the note in a log whose last output did not fit on the host's disk.
const OutputLostText = "the host's disk took no more of it"

// Cursor is a place in a log, opaque to everybody but the runtime that gave
// it. The zero cursor is the beginning.
type Cursor string

// Record is one piece of output: a whole line without its newline, or a part
// of an overlong line (Partial: the line goes on in the next record of the
// stream, if there is one; a last line without a newline is Partial too).
type Record struct {
	Time    time.Time
	Stderr  bool
	Partial bool
	Gap     bool   // output is missing at this place; Data are the runtime's own words on it
	Data    []byte // valid until Write returns
	Cursor  Cursor // the place just behind the record; of a batch only the last needs one
}

// MaxRecord is the longest Data of a record in bytes; longer lines come in parts.
const MaxRecord = 16 << 10

// SinkLag bounds what a sink may hold in memory of what it took, in bytes of
// data and twelve more for each record: whatever lies further back is on its
// disk, and is not asked for again.
const SinkLag = 1 << 20

// Sink takes log records, one or more at a time: all of a batch, or none. An error ends Logs.
type Sink interface {
	Write(batch ...Record) error
}

// Problem is an error of Prepare or Start with the reason users see.
type Problem struct {
	Reason ci.Reason
	Err    error
}

// Error returns the cause's text.
func (p *Problem) Error() string { return p.Err.Error() }

// Unwrap returns the cause.
func (p *Problem) Unwrap() error { return p.Err }

// FencedText is the message of a step that its lease has ended.
const FencedText = "stopped: the agent had not heard a coordinator for too long, and a step with on_disconnect: stop does not run on alone"
