// Package docker runs steps in containers of a Docker engine, from 20.10 (API
// 1.41) on. What it makes carries labels; it touches nothing without those of
// its own cluster and agent, since several agents may share an engine.
//
// One step costs five calls: inspect the image, create, start, wait, remove; and a look
// at how it ended, unless it passed. Its network is made ahead, and removed beside it; its log does
// not go through the engine.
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

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/agent/runtime/cgroup"
	"github.com/slipway-ci/slipway/agent/stepinit"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
)

// Name is what the runtime's handles carry.
const Name = "docker"

// The labels of everything that is made here.
const (
	LabelCluster = "io.slipway.cluster"
	LabelAgent   = "io.slipway.agent"
	LabelTenant  = "io.slipway.tenant"
	LabelRun     = "io.slipway.run"
	LabelStep    = "io.slipway.step"
	LabelAttempt = "io.slipway.attempt"
	LabelChild   = "io.slipway.child" // made by a step, and not its own container
	labelImage   = "io.slipway.image"
	labelDigest  = "io.slipway.digest"
)

// Config is what the runtime needs.
type Config struct {
	// Host is the engine's address, such as unix:///var/run/docker.sock; default
	// is what DOCKER_HOST says, and that socket.
	Host    string
	Cluster string // id of the cluster
	Agent   ci.AgentID
	// Network is the name of the bridge that steps are attached to; default
	// slipway- and the last 8 characters of the agent's id. It is made when first
	// needed and deleted by Close.
	Network string
	// Init is the path on the host of a static slipway-init that all may read and
	// execute, and that stays there as long as steps do: pid 1 of every step. Empty
	// makes the step's command pid 1 itself.
	Init string
	// InitProblem says why Init is empty; steps are told.
	InitProblem string
	// Sandboxes is how many warm network sandboxes are kept idle; they need Init.
	// Without one, steps make their own way to the bridge, which takes longer.
	Sandboxes int
	// LogFile is how much one of the five files of a container's log may hold, as the
	// engine spells sizes; default 256m.
	LogFile string
	// Reclaim says what of the engine's may be deleted when room is needed; default used.
	Reclaim Reclaim
	// Records is the file that keeps when images were used; empty keeps nothing.
	Records string
	// Live names the images that steps which run have made or used through their Docker
	// sockets. With an error there may be more. Nil: there are none.
	Live func(ctx context.Context) ([]string, error)
	Log  *slog.Logger // default: nothing is logged
}

// Runtime runs steps in containers. It is a runtime.Runtime.
type Runtime struct {
	cfg     Config
	engine  atomic.Pointer[client.Client]
	version atomic.Pointer[string] // of the API that the engine offered last
	arch    atomic.Pointer[string] // of the engine's host, as Go names it; nil if unknown
	// connect makes another client of the same engine.
	connect func() (*client.Client, error)
	answers time.Duration // how long the engine may take over what prepares a step, but a pull

	initBad  atomic.Pointer[string] // why the engine cannot run the init
	confined atomic.Bool            // by SELinux: containers read nothing of the host that is not labelled for them
	remapped atomic.Bool            // users of containers are others on the host, root among them
	manager  atomic.Bool            // of a swarm, when it was last asked

	book *book // of images

	watches stepinit.Watches // of logs

	// budget is where steps and what they start through their Docker sockets share
	// limits; nil where that cannot be.
	budget atomic.Pointer[cgroup.Budgets]
	strays atomic.Pointer[strays] // when List last looked

	netMu   sync.Mutex
	gateway string // of the network, once it is known to be there

	subnetTurn chan struct{} // holds a value while an attempt network is created

	openFiles     atomic.Pointer[openFiles]
	openFilesTurn chan struct{} // holds a value while openFiles is probed

	// tasks are calls that outlive who asked for them.
	tasks *lifecycle.Tasks

	pool    sandboxes
	imageMu sync.Mutex
	image   string // id of that of the sandboxes, once it is there

	mu    sync.Mutex
	memos map[ci.AttemptID]*memo

	accounts  sync.Map // of accountKey to account
	originals sync.Map // of originalKey to a small tar archive

	users sync.Map // of shared folders: the image's user who had each last

	ahead sync.Map // aheadKey to *found; see PullAhead
}

// memo is what this process remembers of an attempt until its Remove; nothing
// depends on it but calls saved and the reason of an exit.
type memo struct {
	sandbox  string        // claimed; guarded by the pool's mutex
	without  bool          // there was none to claim; likewise
	creating chan struct{} // holds a value while the engine makes the container
	start    sync.Mutex    // one Start at a time
	fresh    atomic.Bool   // created by us and never started
	foreign  atomic.Bool   // its image is for another platform
	started  atomic.Bool   // by us
	stopping atomic.Bool   // ended by us, so that 137 is no riddle
	keeper   atomic.Int32  // a keeper: who has its log
	group    atomic.Pointer[cgroup.Group]
	spec     atomic.Pointer[runtime.Spec] // of the last Prepare
	// ended is over once Wait has seen the end; a follow of the log then has
	// followGrace left, since engines have been seen to let it hang.
	ended context.Context
	end   context.CancelFunc
	// recorded is over once whoever reads the log has seen a record of the exit.
	recorded context.Context
	record   context.CancelFunc
}

const followGrace = 10 * time.Second

var (
	_ runtime.Runtime = (*Runtime)(nil)
	_ runtime.Sweeper = (*Runtime)(nil)
)

// New makes the runtime; it does not speak to the engine yet.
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
		cfg: cfg, connect: connect, answers: 5 * time.Minute, book: openBook(cfg.Records, cfg.Log), memos: map[ci.AttemptID]*memo{},
		pool: newSandboxes(cfg.Sandboxes), subnetTurn: make(chan struct{}, 1), openFilesTurn: make(chan struct{}, 1),
		tasks: lifecycle.NewTasks(context.Background()), //nolint:forbidigo // until Close
	}
	r.pool.servers = hostServers
	r.engine.Store(api)
	return r, nil
}

// api is how the engine is spoken to at the moment.
func (r *Runtime) api() *client.Client { return r.engine.Load() }

// meet makes a new client where the engine offers another version than it did. A client
// settles for one at its first call, and an engine that was upgraded since may refuse that.
func (r *Runtime) meet(ctx context.Context) error {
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
	return r.engine.Swap(api).Close() // calls under way go on
}

// Info says what the engine is.
type Info struct {
	Version string // of the engine
	API     string // version that is spoken
	CPUs    int
	Memory  int64  // bytes
	Driver  string // of control groups
	// LiveRestore says whether containers survive a restart of the engine.
	LiveRestore bool
	Root        string // folder of the engine's data, on its host
	Images      string // the same, of its images, containers and build cache
	Rootless    bool   // its networks lie in a namespace of its own
}

// Ping asks the engine who it is.
func (r *Runtime) Ping(ctx context.Context) (Info, error) {
	info, err := r.api().Info(ctx)
	if err != nil {
		return Info{}, ci.Errorf(ci.Unavailable, "cannot reach the Docker engine at %s: %w", r.api().DaemonHost(), err)
	}
	r.notePlatform(info.Architecture)
	r.remapped.Store(slices.Contains(info.SecurityOptions, "name=userns"))
	r.confined.Store(slices.Contains(info.SecurityOptions, "name=selinux"))
	config, _ := os.ReadFile(containerdConfig) // without any, its defaults hold
	found := Info{
		Version: info.ServerVersion, API: r.api().ClientVersion(), CPUs: info.NCPU, Memory: info.MemTotal,
		Driver: info.CgroupDriver, LiveRestore: info.LiveRestoreEnabled, Root: info.DockerRootDir, Images: imagesRoot(info, config),
		Rootless: slices.Contains(info.SecurityOptions, "name=rootless"),
	}
	r.openBudgets(ctx, found)
	return found, nil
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

// name is the container's; it makes a second Prepare find the first one's work.
func name(id ci.AttemptID) string { return "slipway-" + string(id) }

// ref is how the engine is told which container is meant: by name, since the id
// changes where Start has to make the container again.
func ref(h runtime.Handle) (string, error) {
	if h.Attempt == "" || strings.Contains(string(h.Attempt), "/") {
		return "", ci.Errorf(ci.Invalid, "cannot use the handle of attempt %q", h.Attempt)
	}
	return name(h.Attempt), nil
}

func (r *Runtime) memo(id ci.AttemptID) *memo {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.memos[id]
	if m == nil {
		m = &memo{creating: make(chan struct{}, 1)}
		m.ended, m.end = context.WithCancel(context.Background()) //nolint:forbidigo // an attempt lives until Remove, beyond the call that made it
		m.recorded, m.record = context.WithCancel(m.ended)
		r.memos[id] = m
	}
	return m
}

func (r *Runtime) forget(id ci.AttemptID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.memos[id]; m != nil {
		m.end()
		delete(r.memos, id)
	}
}

// away tells whether err means that the engine does not answer, so that it pays
// to ask again. What it answers with 5xx is counted too: an engine that starts
// or stops says such things.
func away(ctx context.Context, err error) bool {
	return err != nil && ctx.Err() == nil && ci.KindOf(err) == ci.Internal && !errdefs.IsNotFound(err) && !errdefs.IsConflict(err) &&
		!errdefs.IsInvalidArgument(err) && !errdefs.IsPermissionDenied(err) && !errdefs.IsUnauthorized(err)
}

// engineBackoff returns the delays between repeated requests to the engine.
func engineBackoff() retry.Backoff {
	return retry.Backoff{Initial: 10 * time.Millisecond, Max: 2 * time.Second}
}

// infra wraps an error that is neither the user's nor the image's.
func infra(err error, format string, args ...any) error {
	return &runtime.Problem{Reason: reasonOf(err), Err: fmt.Errorf("cannot "+format+": %w", append(args, err)...)}
}

func reasonOf(err error) ci.Reason {
	if strings.Contains(err.Error(), "no space left on device") {
		return ci.ReasonDiskFull
	}
	return ci.ReasonInfra
}
