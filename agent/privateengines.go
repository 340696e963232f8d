package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/agent/builds/engines"
	"github.com/slipway-ci/slipway/agent/builds/registryproxy"
	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/agent/runs/gateway"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// engineSweepWait bounds one sweep of the private engines.
const engineSweepWait = 5 * time.Minute

// maxEngineCause bounds the error in the tag of failing engines, in bytes.
const maxEngineCause = 400

// RunEngineKeeper is the process that Config.EngineKeeper starts for each private engine. It
// takes the process's standard input and output, and returns when the engine has stopped.
func RunEngineKeeper(ctx context.Context, in io.Reader, out io.WriteCloser) error {
	// The engine and its builds must not inherit the agent's protection. A higher score would keep
	// the engine from starting containers, whose default is 0.
	stepinit.RaiseOOMScore(0)
	return engines.RunKeeper(ctx, in, out)
}

// CheckPrivateEngines returns what this host lacks for private engines, such as needs-root, and
// the remedy. Both are empty if it lacks nothing.
func CheckPrivateEngines(dir, dockerHost string) (problem, remedy string) {
	if p := engines.Check(dir, engines.HostSocket(dockerHost)); p != nil {
		return p.Code, p.Remedy
	}
	return "", ""
}

// privateEngines implements supervisor.Engines and disk.Owner. It exists even if private engines are
// disabled, to clean up earlier ones.
type privateEngines struct {
	manager  *engines.Manager
	health   *engines.Health
	problem  string // what the host lacked when the agent started, or ""
	registry string // the address of the agent's registry endpoint
	endpoint *registryproxy.Endpoint
}

// newPrivateEngines returns nil for an agent without a Docker engine.
func (a *agent) newPrivateEngines() *privateEngines {
	cfg, host := a.cfg, a.runtimes.engine
	if host == nil {
		return nil
	}
	p := &privateEngines{health: engines.NewHealth(), endpoint: a.registry}
	if a.registry != nil {
		p.registry = a.registry.Addr()
	}
	config := engineConfig(cfg, a.runtimes, filepath.Join(cfg.Dir, "engines"))
	config.Registry = p.registry
	config.Holds = func(name string) bool { return a.images.mover.Holds(name) } // a.images is created later
	p.manager = engines.New(config)
	var remedy string
	switch p.problem, remedy = CheckPrivateEngines(cfg.Dir, cfg.DockerHost); {
	case cfg.NoPrivateEngines || cfg.EngineKeeper == nil:
		p.problem = "off"
		return p
	case p.problem != "":
	case host.CgroupParent("probe") == "":
		p.problem, remedy = "needs-cgroups", "the agent must be able to create control groups below /sys/fs/cgroup"
	default:
		return p
	}
	cfg.Log.Info("this agent cannot start private Docker engines", "problem", p.problem, "remedy", remedy)
	return p
}

func engineConfig(cfg Config, host *runtimes, dir string) engines.Config {
	return engines.Config{
		Dir: dir, RuntimeDir: cfg.RuntimeDir, Command: cfg.EngineKeeper,
		HostSocket: engines.HostSocket(cfg.DockerHost), CgroupDriver: host.info.Driver, Uplinks: host.engine,
		StepEnv: cfg.StepEnv, Idle: cfg.PrivateEngineIdle, MaxIdle: cfg.Slots, Log: cfg.Log,
	}
}

// declare adds the capability, or the tag that explains its absence.
func (p *privateEngines) declare(a *ci.Agent) {
	if p == nil {
		return
	}
	failure := p.health.Err()
	switch {
	case p.problem != "":
		a.Tags[ci.TagPrivateEngines] = p.problem
	case failure != nil:
		cause := strings.Join(strings.Fields(failure.Error()), " ")
		a.Tags[ci.TagPrivateEngines] = ci.PrivateEnginesFailing + strings.ToValidUTF8(cause[:min(len(cause), maxEngineCause)], "")
	default:
		a.Capabilities = append(a.Capabilities, ci.CapPrivateEngine)
	}
}

func engineKey(a *wire.Assignment) engines.Key {
	key := engines.Key{Tenant: a.Tenant, Trust: a.Trust, Seed: a.CacheSeed + a.Partition}
	if a.Step.RunEngine || a.Trust == ci.TrustUntrusted {
		key.Run = a.Run
	}
	key.ProxyLogin = supervisor.GetsProxyLogin(a)
	key.Work = cmp.Or(a.WorkflowKey, a.Workflow) + " " + a.Step.ID
	switch {
	case a.Step.Actions != nil:
		key.Pool = engines.Jobs
	case a.Step.Build != nil:
		key.Pool = engines.Builds
	}
	return key
}

// socket describes the Docker socket that leads an attempt to its engine.
func (p *privateEngines) socket(a *wire.Assignment, d *gateway.Docker) {
	at := p.manager.Endpoint(engineKey(a), a.Attempt)
	d.Engine, d.Cgroup = "unix://"+at.Socket, at.Cgroup
	d.Private = &dockerproxy.Private{Control: at.Control, PortsPath: at.PortsPath}
}

func (p *privateEngines) Available() bool { return p.problem == "" && p.health.Err() == nil }

func (p *privateEngines) StepFinished(passed bool) { p.health.StepFinished(passed) }

func (p *privateEngines) Attach(ctx context.Context, e *supervisor.Entry, use supervisor.EngineUse) (string, error) {
	a := &e.Assignment
	attempt := engines.Attempt{
		ID: a.Attempt, Resources: a.Step.Resources, Label: docker.LabelAttempt + "=" + string(a.Attempt), Registry: p.registry,
	}
	if use.Executor == ci.ExecutorDocker {
		attempt.Container = docker.ContainerName(a.Attempt)
	}
	if a.Step.Build == nil { // a builder sends its context through the socket
		attempt.Sockets, attempt.Mounts = use.Sockets, engineMounts(e.Workspace.Dir, use, e.Caches)
	}
	cgroupParent, err := p.manager.Attach(ctx, engineKey(a), attempt, use.Say)
	if err == nil && use.JoinNetwork != nil {
		var anchor string
		anchor, err = p.manager.Anchor(ctx, engineKey(a), a.Attempt)
		use.JoinNetwork(anchor)
	}
	if err != nil && ctx.Err() == nil {
		p.health.EngineFailed()
	}
	return cgroupParent, err
}

// start reserves and starts an attempt's engine, and returns its name. It runs at least until keep ends.
func (p *privateEngines) start(ctx, keep context.Context, a *wire.Assignment, images map[string]int, say func(string)) (string, error) {
	name, err := p.manager.Reserve(engineKey(a), a.Attempt, images)
	if err != nil {
		return "", fmt.Errorf("cannot reserve a private Docker engine: %w", err)
	}
	release, err := p.manager.Start(ctx, engineKey(a), a.Attempt, say)
	if err == nil {
		context.AfterFunc(keep, release)
	} else if ctx.Err() == nil {
		p.health.EngineFailed()
	}
	return name, err
}

// engineMounts lists the directories of a step that its containers can mount. Other steps write
// to its caches too, and may leave device nodes there.
func engineMounts(workspace string, use supervisor.EngineUse, caches []supervisor.CacheLease) []engines.Mount {
	mounts := []engines.Mount{
		{Source: workspace, Target: workspace, NoDevices: use.NoDevices},
		{Source: use.ReportDir, Target: use.ReportDir, NoDevices: use.NoDevices},
	}
	if use.TempDir != "" {
		mounts = append(mounts, engines.Mount{Source: use.TempDir, Target: use.TempDir, NoDevices: use.NoDevices})
	}
	for _, c := range caches {
		if c.Moved {
			continue
		}
		mounts = append(mounts, engines.Mount{Source: c.Source, Target: c.Source})
		_, inHome := ci.HomePath(c.Target)
		if use.Executor == ci.ExecutorDocker && !inHome && filepath.IsLocal(c.Target) {
			// The engine resolves some paths itself, such as symbolic links and a volume's device.
			mounts = append(mounts, engines.Mount{Source: c.Source, Target: filepath.Join(workspace, c.Target)})
		}
	}
	return mounts
}

func (p *privateEngines) Detach(ctx context.Context, a *wire.Assignment) error {
	if a.Step.Debug != nil || a.Step.ForgeRunner != nil { // its run has no later step that could use the engine
		return p.manager.Discard(ctx, engineKey(a), a.Attempt)
	}
	return p.manager.Detach(ctx, engineKey(a), a.Attempt)
}

func (p *privateEngines) Lost(ctx context.Context, a *wire.Assignment) bool {
	return p.manager.Lost(ctx, engineKey(a), a.Attempt)
}

func (p *privateEngines) Written(ctx context.Context, a *wire.Assignment) (int64, error) {
	return p.manager.Written(ctx, engineKey(a), a.Attempt)
}

func (p *privateEngines) Pressure(ctx context.Context, a *wire.Assignment) (supervisor.EnginePressure, error) {
	met, err := p.manager.Pressure(ctx, engineKey(a), a.Attempt)
	return supervisor.EnginePressure(met), err
}

func (p *privateEngines) Items(context.Context) ([]disk.Item, error) {
	all, err := p.manager.Usage()
	items := make([]disk.Item, 0, len(all))
	for _, u := range all {
		items = append(items, disk.Item{
			Kind: disk.Engine, ID: u.ID, Name: u.Name, Place: placeAgent, Bytes: u.Bytes, Used: u.Used, InUse: u.InUse,
		})
	}
	return items, err
}

func (p *privateEngines) Evict(ctx context.Context, i disk.Item) error {
	return translateInUse(p.manager.Evict(ctx, i.ID), engines.ErrInUse)
}

// addTo gives the supervisor the engines and their sweep.
func (p *privateEngines) addTo(ctx context.Context, d *supervisor.Deps) {
	if p == nil {
		return
	}
	p.manager.NoteHostStore(ctx)
	d.Engines = p
	d.Sweeps = append(d.Sweeps, supervisor.Sweep{Name: "private engines", Run: func(live func(ci.AttemptID) bool) error {
		ctx, cancel := context.WithTimeout(ctx, engineSweepWait)
		defer cancel()
		return p.manager.Sweep(ctx, live)
	}})
}

// stopEngines stops the idle engines of an agent that will not return to them. cause is the error that has ended it, if any.
func (a *agent) stopEngines(ctx context.Context, cause error) {
	end, isEnd := errors.AsType[*session.End](cause)
	removed := isEnd && end.Gone
	cancels := a.cfg.CancelOnStop != nil && a.cfg.CancelOnStop()
	final := a.cfg.ContainServices || a.forced.Load() || removed || a.drainReason.Load() != nil || cancels
	if a.engines == nil || !final || a.restarting.Load() || a.upgrade.Replaced() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if err := a.engines.manager.StopIdle(ctx); err != nil {
		a.cfg.Log.Warn("cannot stop the private engines; they stop when their idle time has passed", "error", err)
	}
}
