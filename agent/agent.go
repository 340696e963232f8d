// Package agent runs on each build host. It wires together the components that run steps, store their logs
// and files, and maintain the connection to the coordinators.
package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/builds/registryproxy"
	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/fleet/host"
	"github.com/slipway-ci/slipway/agent/fleet/notice"
	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/agent/fleet/upgrade"
	"github.com/slipway-ci/slipway/agent/hosting/instance"
	"github.com/slipway-ci/slipway/agent/network/proxy"
	"github.com/slipway-ci/slipway/agent/runs/cache"
	"github.com/slipway-ci/slipway/agent/runs/checkout"
	"github.com/slipway-ci/slipway/agent/runs/gateway"
	"github.com/slipway-ci/slipway/agent/runs/inputcopies"
	"github.com/slipway-ci/slipway/agent/runs/logship"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/base/failpoint"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/systemd"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/cluster/gossip"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/addressbook"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// stopTimeout limits how long an exiting agent waits for the steps it has canceled, and for the Docker engine
// to remove the agent's resources.
const stopTimeout = 20 * time.Second

// ErrReplaced is returned by Run when the agent has stopped because an upgrade replaced its binary. Call
// upgrade.Again to execute the new binary.
var ErrReplaced = errors.New("the agent restarts with a new binary")

// Run runs an agent until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	// A step's mounts must be accessible to any user in its image, regardless of the umask the agent was
	// started with. The gateway and the steps inherit this umask. Private files set a stricter mode
	// explicitly.
	unix.Umask(0o022)
	ensureHome()
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	var recorder *diagnostics.Recorder
	recorder, cfg.Log = diagnostics.New(cfg.Settings, cfg.Log)
	if ready := cfg.Ready; ready != nil {
		var once sync.Once
		cfg.Ready = func(i Info) { once.Do(func() { ready(i) }) }
	}
	for previous := (restartState{startedAt: time.Now()}); ; {
		if cfg.Kit != nil {
			cfg.Bucket.CredentialsFile = StoreCredentialsFile(cfg.Dir, cfg.Kit.Store)
		}
		a := &agent{cfg: cfg, member: newMembership(cfg), previous: previous, diagnostics: recorder}
		a.hideCredentials()
		a.stopRequested.Store(previous.stopRequested)
		err := a.runIncarnation(ctx)
		if !errors.Is(err, errRestart) {
			return err
		}
		if ctx.Err() != nil || a.forced.Load() {
			return nil // a stop coincided with the restart
		}
		previous = a.previous
		previous.hasRegistered, previous.stopRequested = previous.hasRegistered || a.hasRegistered.Load(), a.stopRequested.Load()
		if cfg.Kit = a.member.current(); cfg.Kit != nil {
			cfg.Bucket = Bucket(cfg.Kit.Store)
		}
		if cfg.Life.Steps > 0 {
			if cfg.Life.Steps -= a.sup.Taken() - len(a.sup.Attempts()); cfg.Life.Steps <= 0 {
				return nil
			}
		}
	}
}

// runIncarnation runs the agent with the executors that are currently available, until it exits or needs a
// restart.
func (a *agent) runIncarnation(ctx context.Context) error {
	cfg := a.cfg
	// Container users must be able to traverse this directory to reach their workspaces.
	if err := os.MkdirAll(cfg.Dir, 0o755); err != nil {
		return ci.Errorf(ci.Invalid, "cannot create the agent's directory: %w", err)
	}
	if err := createRuntimeDir(cfg.RuntimeDir); err != nil {
		return err
	}
	defer os.Remove(cfg.RuntimeDir) // fails while another agent has sockets there
	unlock, err := lockDataDir(filepath.Join(cfg.Dir, "lock"))
	if err != nil {
		return err
	}
	defer unlock()
	unlockIdentity, err := lockIdentity(cfg.Identity.Identity())
	if err != nil {
		return err
	}
	defer unlockIdentity()
	if a.link, err = newLink(cfg, helperBuild(), func(h gateway.Hint) { a.sup.Hint(h.Attempt, h.Name, h.Body) }); err != nil {
		return err
	}
	machine, err := host.Read(cfg.Dir)
	if err != nil {
		return err
	}
	if err := host.EndStrays(ctx, a.id()); err != nil {
		cfg.Log.Warn("cannot stop processes left by an earlier agent; they may interfere with steps", "error", err)
	}
	if reason := failpoint.Value("BROKEN"); reason != "" {
		return ci.Errorf(ci.Invalid, "%s", reason) // simulates a binary that fails to start
	}
	machine.BootID = cmp.Or(failpoint.Value("BOOT_ID"), machine.BootID)
	rts, err := openRuntimes(ctx, cfg, a.liveImages, func() { a.sup.Nudge() })
	if err != nil {
		return err
	}
	defer rts.close(ctx, cfg)
	bucket, err := objectstore.Open(ctx, cfg.Bucket)
	if err != nil {
		return err
	}
	defer bucket.Close()
	a.host, a.bucket, a.runtimes, a.stopSignal = machine, bucket, rts, make(chan struct{}, 1)
	a.notices, a.storeChanged = make(chan notice.Notice, 1), make(chan struct{}, 1)
	a.hostCtx, a.cancelHost = context.WithCancel(context.WithoutCancel(ctx))
	defer a.cancelHost()
	stopRegistry, err := a.openRegistry(ctx)
	if err != nil {
		return err
	}
	defer stopRegistry()
	if err := a.wire(ctx); err != nil {
		return err
	}
	a.wired.Store(true)
	a.logWithheld()
	return a.run(ctx)
}

// agent holds the components and state of one incarnation of the agent.
type agent struct {
	cfg       Config
	member    *membership
	addresses *addressbook.Book
	host      host.Info
	bucket    *objectstore.S3
	runtimes  *runtimes
	link      *gateway.Links
	firewall  *firewall // nil without an engine, or if containers are outside this host's network

	registry   *registryproxy.Endpoint // nil if the engine cannot reach it
	noRegistry *withheld.Reason        // why registry is nil
	engines    *privateEngines         // nil without a Docker engine
	wired      atomic.Bool             // wire has returned

	proxy     *proxy.Client
	instances *instance.Manager
	binary    *builderFiles
	refresher *refresher
	measuring singleflight.Group // deduplicates hostUsage calls

	diagnostics *diagnostics.Recorder // shared by all incarnations

	gossip        *gossip.Gossip
	sup           *supervisor.Supervisor
	session       *session.Session
	disk          *disk.Keeper
	inputCopies   *inputcopies.Host
	work          *checkout.Manager
	caches        *cache.Manager
	transfers     *cacheTransfers
	health        *hostHealth
	images        *stepImages
	quit          func()        // stops the agent
	stopRequested atomic.Bool   // a stop order told the agent to exit once idle
	stopSignal    chan struct{} // capacity 1; wakes exitWhenDrained
	forced        atomic.Bool   // a stop order told the agent to cancel its steps and exit
	upgrade       *upgrade.Upgrader
	notices       chan notice.Notice // capacity 1; the host will be terminated
	storeChanged  chan struct{}      // capacity 1; the cluster's bucket or its keys changed
	previous      restartState
	hasRegistered atomic.Bool     // the agent has registered with a coordinator
	restarting    atomic.Bool     // another incarnation follows this one
	hostCtx       context.Context // canceled shortly before the host is terminated
	cancelHost    context.CancelFunc
	drainReason   atomic.Pointer[string] // why the agent refuses new steps before it exits
}

func (a *agent) id() ci.AgentID { return ci.AgentID(a.cfg.Identity.Identity().NodeID) }

// wire creates the agent's components. Only gossip is started here; run starts the others.
func (a *agent) wire(ctx context.Context) error {
	cfg, self := a.cfg, a.cfg.Identity.Identity()
	helperEnv := host.Mark(a.id())
	work := checkout.New(checkout.Config{
		Dir: cfg.Dir, Env: append(envList(cfg.StepEnv), helperEnv), Archive: a.archive, RemoveAll: a.removeAll(ctx), Log: cfg.Log,
		Paths: cfg.hasExecutor(ci.ExecutorProcess), // process steps can read the agent's files anyway
	})
	a.inputCopies = inputcopies.New(filepath.Join(cfg.Dir, inputcopies.DirName))
	ship := logship.New(logship.Config{
		Bucket: a.bucket, Log: cfg.Log, MaxLog: cfg.LogLimit, Quota: cfg.logSpool(host.DiskSize(cfg.Dir), host.DiskFree(cfg.Dir)),
		Relieve: func() bool { return a.disk.Relieve() }, // a.disk is created below
		Copies:  a.inputCopies,
	})
	takeOver := a.takeOwnership
	if os.Geteuid() == 0 {
		takeOver = nil // root reads everything
	}
	adapter := &sessionAdapter{}
	caches := a.wireCaches(ctx, adapter)
	if e := a.runtimes.engine; e != nil && a.runtimes.gateway != unroutableAddr {
		a.firewall = newFirewall(filepath.Join(cfg.Dir, "firewall"), e.Reach, func() string { return a.link.Endpoint(ci.ExecutorDocker) }, cfg.Log)
	}
	a.engines = a.newPrivateEngines()
	a.images = a.newStepImages(adapter)
	a.images.mover.Agent = a.id()
	a.transfers.images = a.images.mover
	var err error
	if a.disk, err = a.newDiskKeeper(work, caches); err != nil {
		return err
	}
	a.work = work
	a.health = a.newHostHealth()
	a.health.proof, err = a.newProof()
	if err != nil {
		return err
	}
	deps := supervisor.Deps{
		Dir: cfg.Dir, BootID: a.host.BootID, Runtimes: a.runtimes.byExecutor, Containers: a.runtimes.containers,
		Credentials: adapter.Credentials, UploadSteps: adapter.UploadSteps, SplitTests: adapter.SplitTests, Attach: a.attach, SecretsPrefix: cfg.secretsPrefix(),
		Session: adapter, Workspaces: workspaces{work}, Caches: cacheLeases{caches, a.transfers},
		Doors: stepEndpoints{a.link, cfg.Bucket.Region, self.Cluster, a.id(), a.runtimes.engine, a.firewall, a.engines, imageRecords(cfg)}, Logs: logs{ship}, Store: ship, Disk: a.disk, Health: a.health, Trouble: ship.Trouble, TroubleOf: ship.TroubleOf, Refused: ship.Refused, Serves: a.member.checkTenant,
		Sweeps: sweeps(work, caches, a.inputCopies, cfg.Log), RemoveAll: a.removeAll(ctx), TakeOver: takeOver,
		Registry: a.attemptRegistry, JobEndpoint: a.jobEndpoint, Builder: a.builder(),
		StepEnv: cfg.StepEnv, MaxAttempts: cfg.Life.Steps, UploadDeadline: cfg.UploadDeadline, Boottime: host.Boottime, Log: cfg.Log,
	}
	deps.HostAddress = a.runtimes.gateway
	a.engines.addTo(ctx, &deps)
	deps.Images = a.images
	if a.sup, err = supervisor.New(deps); err != nil {
		return err
	}
	a.link.Hold(gatewaySetup(cfg, a.runtimes.gateway), a.sup.Attempts())
	// Adopted attempts hold their workspaces and caches by now. Any others belong to finished attempts.
	if err := errors.Join(work.Sweep(), caches.Sweep()); err != nil {
		cfg.Log.Warn("cannot clean up after earlier attempts", "error", err)
	}
	a.addresses = addressbook.Open(cfg.Dir, self.Cluster)
	a.gossip, err = gossip.Start(gossip.Config{
		NodeName: self.NodeID, Bind: cfg.GossipBind, Advertise: cfg.GossipAdvertise, Key: cfg.GossipKey, Cluster: self.Cluster, Log: cfg.Log,
		Seeds: func() []string { return a.seeds(a.gossip.Members()) },
		Meta:  gossip.Meta{Version: cfg.Version, Role: string(pki.RoleAgent), NodeID: self.NodeID, Zone: cfg.Zone},
	})
	if err != nil {
		return err
	}
	if err := a.wireHosting(ctx); err != nil {
		return err
	}
	var keys func() uint64
	if cfg.Kit != nil {
		keys = func() uint64 { return a.member.current().Keys }
		if err := a.gossip.UseKeys(cfg.Kit.GossipKey, cfg.Kit.OtherKey); err != nil {
			return err
		}
	}
	a.session = session.New(session.Config{
		Agent: a.describe(), Cluster: self.Cluster,
		Coordinators: a.knownCoordinators, Found: a.gossip.Changed, Registered: a.onRegistered,
		Again: a.previous.hasRegistered, Keys: keys, Store: func(mark string) { a.observeStore(mark); a.refresher.connected() },
		TLS:  func() *tls.Config { return cfg.Identity.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP) },
		Work: a.sup, News: a.sup.Changed(), Tail: ship, Instances: a.instances,
		DiskFree: a.health.disk.Free, Boottime: host.Boottime, Refuses: a.refusalReason, Orders: orderHandler{a}.handlers(), Log: cfg.Log,
	})
	adapter.s = a.session
	a.refresher = newRefresher(cfg, a.session.StoreCredentials, ship.Refused, a.disk.Relieve)
	a.upgrade = upgrade.New(upgrade.Config{
		Dir: cfg.Dir, Check: cfg.CheckProgram, Log: cfg.Log,
		TLS:          func() *tls.Config { return cfg.Identity.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP) },
		Coordinators: func() []string { return nearestFirst(a.knownCoordinators()) },
	})
	return nil
}

// onRegistered records the pool that a coordinator returned at registration.
func (a *agent) onRegistered(p ci.Pool) {
	a.hasRegistered.Store(true)
	if err := a.member.setPool(p); err != nil {
		a.cfg.Log.Warn("cannot save this agent's pool: the next start uses the previous one", "pool", p.Name, "error", err)
	}
}

// archive opens the source of a dirty work tree.
func (a *agent) archive(ctx context.Context, tenant ci.TenantID, sha256 string) (io.ReadCloser, error) {
	return a.bucket.Get(ctx, logpath.Source(a.session.Root(), tenant, sha256), 0, -1)
}

// run starts the components in dependency order and stops them in reverse order.
func (a *agent) run(ctx context.Context) error {
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	a.quit = quit
	if a.previous.stopRequested {
		reason := ci.StoppingPrefix + ", and exits when its steps have finished"
		a.drainReason.Store(&reason)
		a.sup.CloseDoor()
		a.stopSignal <- struct{}{}
	}
	orphans := upgrade.Orphans()
	var g lifecycle.Group
	g.Add("orphans", func(ctx context.Context) error { upgrade.Reap(ctx, orphans); return nil })
	g.Add("gossip", a.gossip.Run)
	g.Add("addresses", a.saveAddresses)
	g.Add("gateway", a.link.Run)
	switch {
	case a.runtimes.watch != nil:
		g.Add("engine", a.runtimes.watch.run)
		g.Add("offers", a.reportExecutors)
		g.Add("same engine", a.watchEngineChange)
		if a.engines.Available() {
			g.Add("private engine probes", a.probeEngines)
			g.Add("private engine reports", a.reportEngines)
		}
	case a.runtimes.missing != nil:
		g.Add("engine", a.awaitEngine)
	}
	if a.firewall != nil {
		g.Add("firewall", a.firewall.run)
	}
	// The watchdog must be fed until steps have exited, which may take their whole grace period. Otherwise
	// systemd considers the agent hung.
	g.Add("systemd", systemd.Service{Pulse: a.checkLiveness, Stays: true, Log: a.cfg.Log}.Run)
	g.Add("proxy", a.proxy.Run)
	g.Add("instances", a.instances.Run)
	// Workers report through the session but can outlive it, so the session stops before the supervisor.
	g.Add("supervisor", a.sup.Run)
	g.Add("disk", a.disk.Run)
	g.Add("cache transfers", a.transfers.run)
	g.Add("tool caches", a.trimToolCaches)
	g.Add("health", a.watchHealth)
	g.Add("mirrors", a.work.Run)
	// An agent that restarts by itself, or fails, has not stopped.
	a.session.AnnounceStop(func() bool { return ctx.Err() != nil && !a.restarting.Load() && !a.upgrade.Replaced() })
	g.Add("session", a.runSession)
	g.Add("renewal", a.renew)
	g.Add("store", a.followStore)
	g.Add("store credentials", a.refresher.run)
	g.Add("ready", a.notifyReady)
	g.Add("notices", a.watchNotices)
	g.Add("life", func(ctx context.Context) error { return a.enforceLifetime(ctx, quit) })
	g.Add("stop", func(ctx context.Context) error { return a.exitWhenDrained(ctx, quit) })
	g.Add("upgrade", func(ctx context.Context) error {
		defer quit()
		return a.upgrade.Run(ctx)
	})
	g.Add("shutdown", a.shutdown) // stops first, while the other components still run
	err := g.Run(ctx)
	a.stopEngines(ctx, err)
	if err == nil && a.upgrade.Replaced() {
		return ErrReplaced
	}
	return err
}

// runSession maintains the connection to the coordinators. If the session ends permanently and the agent's
// work was reassigned, it stops its steps and its services' traffic before returning.
func (a *agent) runSession(ctx context.Context) error {
	err := a.session.Run(ctx)
	end, isEnd := errors.AsType[*session.End](err)
	if !isEnd || !end.Gone {
		return err
	}
	a.cfg.Log.Error("this agent cannot continue; stopping its steps, whose results are no longer accepted", "error", err)
	a.sup.Set(a.sup.Seen(), true, nil, nil)
	a.stopServing(ctx)
	a.awaitStepsStopped(ctx, a.sup.CancelAll(ci.ReasonAgentShutdown))
	return err
}

// awaitStepsStopped waits until no step is running and the runtimes have removed them all. It cannot wait for
// the attempts to finish, because no coordinator accepts their reports.
func (a *agent) awaitStepsStopped(ctx context.Context, grace time.Duration) {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	timeout := time.After(max(stopTimeout, grace+stopTimeout/2))
	for {
		running := 0
		for _, p := range a.sup.Progress() {
			if p.State < ci.AttemptReporting {
				running++
			}
		}
		if running == 0 {
			for _, rt := range a.runtimes.byExecutor {
				left, err := rt.List(ctx)
				if err == nil {
					running += len(left)
				}
			}
		}
		if running == 0 {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		case <-timeout:
			a.cfg.Log.Warn("some steps are still running after the agent stopped", "steps", running)
			return
		}
	}
}

// checkLiveness blocks if the supervisor or the session is hung. It does not need a reachable coordinator.
func (a *agent) checkLiveness(ctx context.Context) {
	a.sup.Pulse(ctx)
	a.session.LastAck()
}

// notifyReady calls Config.Ready once the agent has registered.
func (a *agent) notifyReady(ctx context.Context) error {
	if err := a.session.Connected(ctx); err != nil || a.cfg.Ready == nil {
		return nil //nolint:nilerr // the agent stopped before it connected
	}
	d := a.describe()
	a.cfg.Ready(Info{ID: d.ID, Name: d.Name, Executors: d.Executors, Docker: a.runtimes.info.Version, Gossip: a.gossip.Addr()})
	return nil
}

// shutdown waits for ctx to end, and then cancels the running steps if the stop was forced or
// Config.CancelOnStop asks for it.
func (a *agent) shutdown(ctx context.Context) error {
	<-ctx.Done()
	if a.restarting.Load() {
		return nil
	}
	cancels := a.forced.Load() || a.cfg.CancelOnStop != nil && a.cfg.CancelOnStop()
	if !cancels || a.upgrade.Replaced() {
		return nil
	}
	grace := a.sup.CancelAll(ci.ReasonAgentShutdown)
	// Exiting before a step's grace period has elapsed would leave the step running.
	wait, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(stopTimeout, grace+stopTimeout/2))
	defer cancel()
	if err := a.sup.Idle(wait); err != nil {
		a.cfg.Log.Warn("steps are still running; the next agent process adopts them", "error", err)
	}
	return nil
}

// envList formats variables as KEY=VALUE.
func envList(vars map[string]string) []string {
	out := make([]string, 0, len(vars))
	for k, v := range vars {
		out = append(out, k+"="+v)
	}
	return out
}
