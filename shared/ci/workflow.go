package ci

import (
	"strings"
	"time"
)

// Workflow is a parsed, validated workflow file. It is immutable: a run keeps a pointer to the one it was created
// from. Strings marked "template" may hold ${{ }} expressions, which are rendered when the step becomes ready.
type Workflow struct {
	Version      int
	Name         string
	Description  string
	Params       []Param
	Env          map[string]string // template values
	Timeout      time.Duration     // of the whole run; 0 is none
	QueueTimeout time.Duration     // default of the steps; 0 is none
	FailFast     bool
	Dispatch     bool   // on.dispatch; true unless the file says false
	Steps        []Step // in file order, then the steps of finally

	On           *Triggers             `json:",omitempty"` // nil: only a user starts a run
	Concurrency  *Concurrency          `json:",omitempty"`
	Environments []WorkflowEnvironment `json:",omitempty"`

	Notify []NotifyTarget `json:",omitempty"`

	// Vars names the stored variables that the workflow reads, in upper case, or is AllNames.
	Vars []string `json:",omitempty"`
	// Actions is set for a GitHub Actions workflow.
	Actions *ActionsWorkflow `json:",omitempty"`
}

// Step returns the step with the given id, or nil.
func (w *Workflow) Step(id string) *Step {
	for i := range w.Steps {
		if w.Steps[i].ID == id {
			return &w.Steps[i]
		}
	}
	return nil
}

// ParamType is the type of a parameter.
type ParamType string

// The parameter types.
const (
	ParamString  ParamType = "string"
	ParamInteger ParamType = "integer"
	ParamNumber  ParamType = "number"
	ParamBoolean ParamType = "boolean"
	ParamChoice  ParamType = "choice"
)

// Param is a typed parameter of a workflow.
type Param struct {
	Name        string
	Type        ParamType
	Description string
	Default     *string // canonical text; nil means that the caller must give it
	Options     []string
	Min, Max    *float64
	MinLength   int
	MaxLength   int // 0 is no limit
	Pattern     string
}

// Step is one step of a workflow. Needs is always explicit here: the parser
// has turned "series by default" into the ids that the step waits for.
type Step struct {
	ID           string
	Name         string
	Line         int // in the file, 1-based
	Needs        []string
	Finally      bool   // belongs to the finally block
	If           string // expression; empty is true
	Skip         string // reason; non-empty leaves the step out
	Image        string // template
	Pull         PullPolicy
	Executor     string // docker or process; template
	Run          string // script text, never templated
	Shell        []string
	Command      []string          // argv, never templated
	Env          map[string]string // template values
	Queue        string            // template
	Tags         map[string]string // template values
	Resources    Resources
	Timeout      time.Duration // 0 is none
	QueueTimeout time.Duration // 0 is the workflow's
	CancelSignal string        // default SIGTERM
	CancelGrace  time.Duration // default 10 s
	Retry        []RetryRule   // as written, or the default rules
	SoftFail     SoftFail
	Outputs      map[string]string // output name to the key a step sets
	Artifacts    []ArtifactSpec
	Caches       []CacheSpec
	Docker       DockerMode
	Completion   Completion
	Checkout     Checkout
	S3           bool          // give the step S3 credentials; default true
	OnDisconnect OnDisconnect  // empty is keep
	LostAfter    time.Duration // how long its agent may be unreachable; 0 is the fleet's default
	Network      NetworkMode

	// Secrets, IDTokens and RegistryAuth hold names only, those of the workflow
	// included. The agent fetches the values; see Credentials.
	Secrets      []SecretRef `json:",omitempty"`
	IDTokens     []IDToken   `json:",omitempty"`
	RegistryAuth []string    `json:",omitempty"`

	// Variant is set for a step that a matrix or shards produced.
	Variant *Variant `json:",omitempty" agent:"-"`
	// IfChanged skips the step if the run's changed files are known and none matches.
	IfChanged Filter `json:",omitempty" agent:"-"`

	// Inputs are the steps whose artifacts appear in this step's workspace.
	Inputs []Input `json:",omitempty"`
	// Provides is set if the step is an input of another, which needs its artifact manifest.
	Provides bool `json:",omitempty"`

	// Services are containers that run beside each attempt, in start order.
	Services []StepService `json:",omitempty"`
	// RunsIn places the step beside a deployed service. TargetService and TargetSandbox are
	// templates that select it. Attachment is set in assignments only.
	RunsIn        RunsIn      `json:",omitempty"`
	TargetService string      `json:",omitempty" agent:"-"`
	TargetSandbox string      `json:",omitempty" agent:"-"`
	Attachment    *Attachment `json:",omitempty"`

	// A step with Block, Trigger or Deploy runs on no agent.
	Block   *Block      `json:",omitempty" agent:"-"`
	Trigger *ChildRun   `json:",omitempty" agent:"-"`
	Deploy  *DeployStep `json:",omitempty" agent:"-"`
	// Priority orders the waiting steps of a tenant, highest first.
	Priority int `json:",omitempty" agent:"-"`
	// NoManualRetry is why the step may not be retried once it has run; empty allows it.
	NoManualRetry string `json:",omitempty" agent:"-"`
	// Upload is set once the step has added dynamic steps to its run.
	Upload *Upload `json:",omitempty" agent:"-"`

	// Build replaces Image, Run and Command.
	Build *Build `json:",omitempty"`
	// PrivateEngine repeats that Docker is DockerPrivate as a stored field, which keeps the step
	// from coordinators that do not know the mode.
	PrivateEngine bool `json:",omitempty"`
	// RunEngine is set in assignments only. The step's private engine belongs to its run alone.
	RunEngine bool `json:",omitempty"`
	// Actions replaces Image, Run and Command.
	Actions *ActionsStep `json:",omitempty"`
	// Workdir is the template of the directory in which Run or Command starts, relative to the workspace.
	Workdir string `json:",omitempty"`

	// Sources, if set, selects the only files of the repository that the workspace has. It then has no .git.
	Sources Filter `json:",omitempty"`
	// SkipIfPassed lets the step reuse the result of an earlier attempt with the same inputs. The workspace has no .git.
	SkipIfPassed bool `json:",omitempty"`
	// Withheld is set in assignments only. It names the variables that the step does not get, because its key leaves them out.
	Withheld []string `json:",omitempty"`

	// RequireResults also fails a shard with JUnit reports that has not asked for its share of the tests.
	RequireResults bool `json:",omitempty"`
	// ToolCache names the tools whose caches the step shares with other hosts; see CacheTools.
	ToolCache []string `json:",omitempty"`

	// Debug is set for the step of a debug run.
	Debug *DebugStep `json:",omitempty"`

	// After runs when Run, Command or the entry point has ended. The key before has no field: it is the start of Run.
	After *AfterScript `json:",omitempty"`
	// User replaces the user of Image, as USER or USER:GROUP.
	User string `json:",omitempty"`
	// SilenceTimeout stops an attempt that prints nothing for so long; 0 is none.
	SilenceTimeout time.Duration `json:",omitempty"`
	// Annotates is set if the step's own text calls `slipway step annotate`. Other steps may call it too.
	Annotates bool `json:",omitempty"`
	// Status gives the step a commit status of its own.
	Status bool `json:",omitempty" agent:"-"`
	// AllowFailure lists those of Needs whose result does not hold the step back.
	AllowFailure []string `json:",omitempty" agent:"-"`
	// PassesSkippedBlocks lets the step run after a block that was skipped. It is `skip_with: []`.
	PassesSkippedBlocks bool `json:",omitempty" agent:"-" level:"10"`

	// UsesPlatform is set for a step with AnyArch or with host.platform in a cache key. It keeps the step from
	// coordinators that know neither.
	UsesPlatform bool `json:",omitempty" agent:"-"`

	// Workspace is continue or incremental. It is empty for a fresh workspace.
	Workspace string `json:",omitempty"`
	// IncrementalPaths selects the files whose change keeps the step incremental. Empty is the default list.
	IncrementalPaths Filter `json:",omitempty" level:"10"`

	// ForgeRunner replaces Run and Command. No workflow file can set it.
	ForgeRunner *ForgeRunnerStep `json:",omitempty" level:"10"`
}

// AfterScript is the key after of a step.
type AfterScript struct {
	Run   string // never templated
	Shell []string
}

// Commands returns the text of all that the step executes, for searching it.
func (s *Step) Commands() string {
	text := s.Run + strings.Join(s.Command, " ")
	if s.After != nil {
		text += "\n" + s.After.Run
	}
	return text
}

// StopGrace returns the time from the stop signal until the attempt is killed. After has a grace period of its own.
func (s *Step) StopGrace() time.Duration {
	grace := s.CancelGrace
	if grace <= 0 {
		grace = 10 * time.Second
	}
	if s.After != nil {
		return 2 * grace
	}
	return grace
}

// DecidesAtFinal reports whether the step's outcome is decided by the final report instead of at the exit. That holds
// for steps with artifacts, which dependents may need fully uploaded.
func (s *Step) DecidesAtFinal() bool { return len(s.Artifacts) > 0 }

// Executors.
const (
	ExecutorDocker  = "docker"
	ExecutorProcess = "process"
)

// PullPolicy says when an image is pulled.
type PullPolicy string

// The pull policies.
const (
	PullIfNotPresent PullPolicy = "if-not-present"
	PullAlways       PullPolicy = "always"
	PullNever        PullPolicy = "never"
)

// DockerMode says how a step sees the host's engine.
type DockerMode string

// The docker modes this version knows. Host is the host's engine through a socket that labels the step's objects, so
// that they are removed when the attempt ends. Raw mounts the engine's own socket and needs a grant of the tenant.
// Private is an engine of the tenant's own, behind the same kind of socket as Host.
const (
	DockerNone    DockerMode = "none"
	DockerHost    DockerMode = "host"
	DockerRaw     DockerMode = "raw"
	DockerPrivate DockerMode = "private"
)

// Reaches reports whether the mode gives access to the host's engine.
func (m DockerMode) Reaches() bool { return m == DockerHost || m == DockerRaw }

// NetworkMode selects the network access of a step's container.
type NetworkMode string

// The networks. NetworkBridge, the default, reaches the host's gateway and external hosts, but no other step;
// NetworkNone reaches nothing.
const (
	NetworkBridge NetworkMode = "bridge"
	NetworkNone   NetworkMode = "none"
)

// GrantDockerRaw is the tenant's grant for docker: raw.
const GrantDockerRaw = "docker_raw"

// GrantHostAccess lets a tenant use the hosts of shared pools: their Docker
// engine, process steps, and their git and registry logins. It is stored as
// the absence of Tenant.Restricted.
const GrantHostAccess = "host_access"

// Completion says what ends a step.
type Completion string

// The completion modes. Auto ends the step at its exit or final report, whichever comes first; a reported failure
// overrides exit code 0. Exit ignores reports, and Report waits for one.
const (
	CompletionAuto   Completion = "auto"
	CompletionExit   Completion = "exit"
	CompletionReport Completion = "report"
)

// Resources are what a step asks for, or what an agent has.
type Resources struct {
	MilliCPU int64 // thousandths of a core
	Memory   int64 // bytes
	Disk     int64 // bytes
	Pids     int64
}

// Add returns the sum of both.
func (r Resources) Add(o Resources) Resources {
	return Resources{r.MilliCPU + o.MilliCPU, r.Memory + o.Memory, r.Disk + o.Disk, r.Pids + o.Pids}
}

// Sub returns r less o.
func (r Resources) Sub(o Resources) Resources {
	return Resources{r.MilliCPU - o.MilliCPU, r.Memory - o.Memory, r.Disk - o.Disk, r.Pids - o.Pids}
}

// RetryRule says which failures of a step are retried automatically. A rule matches when either list names the
// failure.
type RetryRule struct {
	On        []Reason
	ExitCodes []int
	Limit     int // extra attempts in this generation
	Backoff   Backoff
	Different bool  // prefer another agent
	Memory    int64 // bytes for the next attempt; 0 keeps it
	MilliCPU  int64 // for the next attempt; 0 keeps it
}

// Backoff is the wait before an automatic attempt: Initial * Factor^n, at most Max.
type Backoff struct {
	Initial time.Duration
	Factor  float64
	Max     time.Duration
}

// After returns the wait before retry n (0 for the first).
func (b Backoff) After(n int) time.Duration {
	d := float64(b.Initial)
	for range n {
		d *= max(b.Factor, 1)
		if b.Max > 0 && d >= float64(b.Max) {
			return b.Max
		}
	}
	return time.Duration(d)
}

// SoftFail says which failures do not fail the run.
type SoftFail struct {
	Any       bool
	ExitCodes []int
}

// Covers reports whether a failure with this exit code is soft.
func (s SoftFail) Covers(exit int, exited bool) bool {
	if s.Any {
		return true
	}
	for _, c := range s.ExitCodes {
		if exited && c == exit {
			return true
		}
	}
	return false
}

// ArtifactSpec names files of the workspace to keep.
type ArtifactSpec struct {
	Name   string        // template; prefix of the artifact's path, may be empty
	Paths  []string      // templates; doublestar globs below the workspace
	When   string        // always | passed | failed; default passed
	Expire time.Duration // how long the files are kept; 0 is indefinitely
	// AllowsMissingTests lets a shard pass although these JUnit reports lack a test of its share.
	AllowsMissingTests bool `json:",omitempty" level:"10"`
}

// CacheSpec is a directory kept on the host between runs.
type CacheSpec struct {
	Path    string
	Key     string // template; may use hash()
	Restore []string
	Scope   string // tenant | workflow | step
	Mode    string // shared | exclusive | snapshot
	MaxSize int64
	TTL     time.Duration
	// Home repeats InHome as a stored field. It is part of a workflow's hash.
	Home bool `json:",omitempty"`
	// Remote keeps a copy in the bucket, from which other hosts start.
	Remote bool `json:",omitempty"`
	// Required repeats OwnCopy for agents of 0.8.0, which otherwise start a step without the files of its ancestors.
	Required bool `json:",omitempty"`
}

// InHome reports whether Path starts with "~/", which the agent replaces with the home
// directory of the step's user.
func (c CacheSpec) InHome() bool { return strings.HasPrefix(c.Path, "~/") }

// Checkout configures the source checkout in a step's workspace.
type Checkout struct {
	Disabled   bool
	Depth      int // 0 is the full history
	Submodules bool
	// LFS is `lfs: true`, which lets the LFS server have the tenant's and the host's other logins. By default, Git LFS
	// files are fetched with the access that the repository itself needs. NoLFS is `lfs: false`, which leaves the pointers.
	LFS   bool
	NoLFS bool   `json:",omitempty" level:"10"`
	Path  string // below the workspace; "." is the workspace itself
}
