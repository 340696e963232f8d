// Package docker runs steps in containers of a Docker engine, version 20.10 (API 1.41) or later.
// Several agents may share an engine, so each labels its containers, networks and volumes with its
// cluster and agent IDs, and manages only its own.
//
// # Creating a container
//
// Prepare (prepare.go) gets the image and creates a container named after the attempt. The
// container normally joins a sandbox, an idle container whose network is already set up
// (sandbox.go). Its pid 1 is slipway-init (init.go), which runs the command and writes the output
// and an exit record to a directory mounted from the host. Start starts the container, Logs reads
// that directory (spool.go), Wait determines the outcome (run.go), and Remove deletes the
// container.
//
// A successful step costs five engine requests: inspect the image, create, start, wait and remove.
// Any other outcome also inspects the container.
//
// # Adopting a container
//
// Containers outlive the agent, and every method may be repeated after a crash. A repeated Prepare
// gets a name conflict from the engine and adopts the existing container (see adopt). The other
// methods find the container by name, so they accept a handle from the agent's journal, or one that
// List has rebuilt from labels. Start never runs a container twice, and Logs resumes at the
// caller's cursor.
package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/agent/runs/imagelinks"
	"github.com/slipway-ci/slipway/agent/runs/probecache"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/cgroup"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Name identifies this runtime in a runtime.Handle.
const Name = "docker"

// Labels on the Docker objects that the runtime creates.
const (
	LabelCluster = "io.slipway.cluster"
	LabelAgent   = "io.slipway.agent"
	LabelTenant  = "io.slipway.tenant"
	LabelRun     = "io.slipway.run"
	LabelStep    = "io.slipway.step"
	LabelAttempt = "io.slipway.attempt"
	LabelChild   = "io.slipway.child" // marks an attempt's objects other than the step's own container
	labelImage   = "io.slipway.image"
	labelDigest  = "io.slipway.digest"
)

// Config configures a Runtime.
type Config struct {
	// Host is the engine's address. It defaults to DOCKER_HOST, then to unix:///var/run/docker.sock.
	Host    string
	Cluster string // id of the cluster
	Agent   ci.AgentID
	// Network names the bridge that steps are attached to. It defaults to NetworkName(Agent). The
	// bridge is created on first use and deleted by Close.
	Network string
	// Init is the host path of a static slipway-init, which runs as pid 1 of every step. It must be
	// readable and executable by all users, and exist as long as steps do. If Init is empty, the
	// step's command is pid 1.
	Init string
	// InitProblem explains why Init is empty. It appears in step logs.
	InitProblem string
	// Sandboxes is the number of idle network sandboxes to keep. They require Init. A step without
	// one attaches directly to the bridge, which is slower.
	Sandboxes int
	// LogFile is the maximum size of each of a container's five log files, in the engine's
	// notation. The default is 256m.
	LogFile string
	// Reclaim selects what disk clean-up may delete. The default is ReclaimUsed.
	Reclaim Reclaim
	// Records is the file that stores image usage. Empty disables persistence.
	Records string
	// Probes is the directory that stores the results of probes of the engine and its images. Empty disables persistence.
	Probes string
	// Live lists the images that running steps have created or used through their Docker sockets.
	// With an error, the list may be incomplete. Live may be nil.
	Live func(ctx context.Context) ([]string, error)
	Log  *slog.Logger // default: nothing is logged
	// GuardMetadata changes the host's firewall, so that steps cannot reach a cloud's instance metadata service.
	GuardMetadata bool
	// RunAsRoot runs a shell script as root in the host's network namespace. The default is ConfigureHostNetwork.
	RunAsRoot func(ctx context.Context, script string) error
}

// Runtime runs steps in containers. It is a runtime.Runtime.
type Runtime struct {
	cfg     Config
	engine  atomic.Pointer[client.Client]
	version atomic.Pointer[string] // API version that the engine last reported
	arch    atomic.Pointer[string] // of the engine's host, as Go names it; nil if unknown
	// connect creates a new client for the same engine.
	connect        func() (*client.Client, error)
	requestTimeout time.Duration // for requests that prepare a step, except pulls

	initFailure  atomic.Pointer[string] // why the engine cannot run the init
	selinux      atomic.Bool            // SELinux denies containers the host files that are not labeled for them
	remapped     atomic.Bool            // the engine maps container users, including root, to other host users
	swarmManager atomic.Bool            // the engine managed a swarm when last checked

	ledger     *imageLedger                       // image usage
	containerd atomic.Pointer[containerdEndpoint] // nil until an image needs it

	watches stepinit.Watches // inotify watches on step logs

	// budget manages the cgroups that steps share with the containers that they start. It is nil if
	// unsupported; see openBudgets.
	budget  atomic.Pointer[cgroup.Budgets]
	orphans atomic.Pointer[orphans] // as of the last List

	netMu   sync.Mutex
	gateway string // of the steps' network; empty until that is known to exist
	bridge  string // that network's interface on the host
	guard   metadataGuard

	subnetTurn chan struct{} // holds a value while an attempt network is created

	openFiles     atomic.Pointer[openFiles]
	openFilesTurn chan struct{} // holds a value while openFiles is probed

	// tasks runs engine requests that outlive their callers.
	tasks *lifecycle.Tasks

	pool    sandboxPool
	imageMu sync.Mutex
	image   string // ID of the sandbox image, once loaded

	mu       sync.Mutex
	attempts map[ci.AttemptID]*attemptState

	probes   probecache.Cache
	links    imagelinks.Resolver
	identity atomic.Pointer[string] // see engineKey

	anchors sync.Map // container ID to *anchor

	lastUsers sync.Map // shared directory to the image user that last used it

	ahead sync.Map // aheadKey to *found; see PullAhead
}

// attemptState is the in-memory state of an attempt, kept until Remove. Losing it in a restart only
// costs extra requests and precision in the exit reason.
type attemptState struct {
	sandbox       string        // claimed; guarded by the pool's mutex
	missedSandbox bool          // no sandbox was available; guarded by the pool's mutex
	creating      chan struct{} // holds a value while the container is created or removed
	start         sync.Mutex    // one Start at a time
	fresh         atomic.Bool   // this process created the container and has not started it
	foreign       atomic.Bool   // its image is for another platform
	started       atomic.Bool   // this process started the container
	stopping      atomic.Bool   // Stop or Remove was called, which explains exit code 137
	logSource     atomic.Int32  // holds a logSource
	group         atomic.Pointer[cgroup.Group]
	spec          atomic.Pointer[runtime.Spec] // of the last Prepare
	account       atomic.Pointer[account]      // likewise; stored before spec
	// ended is canceled when Wait sees the exit, or by Remove. A request that follows the log is
	// canceled followGrace later, because engines sometimes leave it hanging.
	ended     context.Context
	markEnded context.CancelFunc
	// recorded is canceled when the log reader sees the exit record.
	recorded     context.Context
	markRecorded context.CancelFunc
}

const followGrace = 10 * time.Second

var (
	_ runtime.Runtime = (*Runtime)(nil)
	_ runtime.Runtime = (*Runtime)(nil)
)

// New returns a Runtime. It does not contact the engine.
func New(cfg Config) (*Runtime, error) {
	if cfg.Cluster == "" || cfg.Agent == "" {
		return nil, ci.Errorf(ci.Invalid, "cannot use Docker without the ids of the cluster and the agent: they label the objects that the agent creates")
	}
	var err error
	if cfg.Reclaim, err = parseReclaim(cfg.Reclaim); err != nil {
		return nil, err
	}
	connect := func() (*client.Client, error) {
		opts := []client.Opt{client.FromEnv}
		if cfg.Host != "" {
			opts = append(opts, client.WithHost(cfg.Host))
		}
		return client.NewClientWithOpts(append(opts, client.WithAPIVersionNegotiation())...)
	}
	api, err := connect()
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot use the Docker engine at %q: %w", cfg.Host, err)
	}
	if cfg.Network == "" {
		cfg.Network = NetworkName(cfg.Agent)
	}
	cfg.LogFile = cmp.Or(cfg.LogFile, "256m")
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Init == "" {
		cfg.Sandboxes = 0
	}
	r := &Runtime{
		cfg: cfg, connect: connect, requestTimeout: 5 * time.Minute, ledger: openImageLedger(cfg.Records, cfg.Log), attempts: map[ci.AttemptID]*attemptState{},
		pool: newSandboxPool(cfg.Sandboxes), subnetTurn: make(chan struct{}, 1), openFilesTurn: make(chan struct{}, 1),
		tasks: lifecycle.NewTasks(context.Background()), //nolint:forbidigo // until Close
	}
	r.probes.Dir = cfg.Probes
	r.links.Paths.Dir = cfg.Probes
	r.pool.servers = hostDNSConfig
	r.engine.Store(api)
	return r, nil
}

// api returns the current engine client.
func (r *Runtime) api() *client.Client { return r.engine.Load() }

// checkAPIVersion pings the engine and replaces the client if the API version has changed. A client
// negotiates its version once, and an upgraded engine may reject that version.
func (r *Runtime) checkAPIVersion(ctx context.Context) error {
	ping, err := r.api().Ping(ctx)
	if err != nil {
		return fmt.Errorf("the Docker engine at %s does not answer: %w", r.api().DaemonHost(), err)
	}
	before := r.version.Swap(&ping.APIVersion)
	if before == nil || *before == ping.APIVersion {
		return nil
	}
	r.cfg.Log.Info("the Docker engine was replaced by one of another version", "api", ping.APIVersion, "before", *before)
	api, err := r.connect()
	if err != nil {
		return err
	}
	return r.engine.Swap(api).Close() // requests in flight continue
}

// Info describes the engine.
type Info struct {
	Version string // of the engine
	API     string // negotiated API version
	CPUs    int
	Memory  int64  // bytes
	Driver  string // cgroup driver
	// LiveRestore says whether containers survive a restart of the engine.
	LiveRestore bool
	Root        string // data directory on the engine's host
	Images      string // directory of images, containers and build cache on that host
	Rootless    bool   // the engine's networks are in a separate namespace
	// Containerd says whether the engine uses the containerd image store.
	Containerd bool
}

// Ping returns the engine's Info, and records the capabilities that later calls depend on.
func (r *Runtime) Ping(ctx context.Context) (Info, error) {
	info, err := r.api().Info(ctx)
	if err != nil {
		return Info{}, ci.Errorf(ci.Unavailable, "cannot reach the Docker engine at %s: %w", r.api().DaemonHost(), err)
	}
	r.notePlatform(info.Architecture)
	boot, _ := os.ReadFile(bootIDFile) // without it, the other parts identify the engine
	r.identity.Store(new(fmt.Sprintf("%s %s %s %v", boot, info.ID, info.ServerVersion, info.DefaultAddressPools)))
	r.remapped.Store(slices.Contains(info.SecurityOptions, "name=userns"))
	r.selinux.Store(slices.Contains(info.SecurityOptions, "name=selinux"))
	config, _ := os.ReadFile(containerdConfig) // the defaults apply if it is missing
	found := Info{
		Containerd: usesContainerd(info),
		Version:    info.ServerVersion, API: r.api().ClientVersion(), CPUs: info.NCPU, Memory: info.MemTotal,
		Driver: info.CgroupDriver, LiveRestore: info.LiveRestoreEnabled, Root: info.DockerRootDir, Images: imagesRoot(info, config),
		Rootless: slices.Contains(info.SecurityOptions, "name=rootless"),
	}
	r.openBudgets(ctx, found)
	return found, nil
}

const bootIDFile = "/proc/sys/kernel/random/boot_id"

// engineKey identifies the result of a probe that holds until the host reboots or the engine changes.
func (r *Runtime) engineKey(probe string) probecache.Key {
	return probecache.Key{probe, *cmp.Or(r.identity.Load(), new(""))}
}

// Close removes the sandboxes that no step has joined, the network unless a
// container uses it, and the connections to the engine.
func (r *Runtime) Close(ctx context.Context) error {
	r.closePool()
	err := r.tasks.Stop()
	if r.cfg.Sandboxes > 0 {
		err = errors.Join(err, r.Sweep(ctx))
	}
	return errors.Join(err, r.removeNetwork(ctx), r.api().Close())
}

// containerName is deterministic, so that a repeated Prepare finds the existing container.
func containerName(id ci.AttemptID) string { return "slipway-" + string(id) }

// containerRef validates a handle and returns its container's name. Requests use the name because
// the ID changes if Start recreates the container.
func containerRef(h runtime.Handle) (string, error) {
	if h.Attempt == "" || strings.Contains(string(h.Attempt), "/") {
		return "", ci.Errorf(ci.Invalid, "cannot use the handle of attempt %q", h.Attempt)
	}
	return containerName(h.Attempt), nil
}

func (r *Runtime) stateOf(id ci.AttemptID) *attemptState {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.attempts[id]
	if m == nil {
		m = &attemptState{creating: make(chan struct{}, 1)}
		m.ended, m.markEnded = context.WithCancel(context.Background()) //nolint:forbidigo // an attempt lives until Remove, beyond the call that made it
		m.recorded, m.markRecorded = context.WithCancel(m.ended)
		r.attempts[id] = m
	}
	return m
}

func (r *Runtime) forget(id ci.AttemptID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.attempts[id]; m != nil {
		m.markEnded()
		delete(r.attempts, id)
	}
}

// isUnavailable reports whether err means that the engine is unavailable, so that a retry may
// succeed. That includes 5xx responses, which an engine returns while it starts or stops.
func isUnavailable(ctx context.Context, err error) bool {
	return err != nil && ctx.Err() == nil && ci.KindOf(err) == ci.Internal && !errdefs.IsNotFound(err) && !errdefs.IsConflict(err) &&
		!errdefs.IsInvalidArgument(err) && !errdefs.IsPermissionDenied(err) && !errdefs.IsUnauthorized(err)
}

// engineBackoff returns the delays between repeated requests to the engine.
func engineBackoff() retry.Backoff {
	return retry.Backoff{Initial: 10 * time.Millisecond, Max: 2 * time.Second}
}

// infra wraps err as an infrastructure problem, which neither the user nor the image caused.
func infra(err error, format string, args ...any) error {
	return &runtime.Problem{Reason: reasonOf(err), Err: fmt.Errorf("cannot "+format+": %w", append(args, err)...)}
}

func reasonOf(err error) ci.Reason {
	if strings.Contains(err.Error(), "no space left on device") {
		return ci.ReasonDiskFull
	}
	return ci.ReasonInfra
}
