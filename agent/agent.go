// Package agent is the build host's side of the fleet: it wires what runs
// steps, what keeps their logs and files, and the line to the coordinators.
package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/cache"
	"github.com/slipway-ci/slipway/agent/checkout"
	"github.com/slipway-ci/slipway/agent/disk"
	"github.com/slipway-ci/slipway/agent/gateway"
	"github.com/slipway-ci/slipway/agent/host"
	"github.com/slipway-ci/slipway/agent/instance"
	"github.com/slipway-ci/slipway/agent/internal/builds/registryproxy"
	"github.com/slipway-ci/slipway/agent/logship"
	"github.com/slipway-ci/slipway/agent/notice"
	"github.com/slipway-ci/slipway/agent/proxy"
	"github.com/slipway-ci/slipway/agent/session"
	"github.com/slipway-ci/slipway/agent/supervisor"
	"github.com/slipway-ci/slipway/agent/upgrade"
	"github.com/slipway-ci/slipway/internal/fleet/addressbook"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/failpoint"
	"github.com/slipway-ci/slipway/shared/gossip"
	"github.com/slipway-ci/slipway/shared/lifecycle"
	"github.com/slipway-ci/slipway/shared/logpath"
	"github.com/slipway-ci/slipway/shared/objectstore"
	"github.com/slipway-ci/slipway/shared/pki"
	"github.com/slipway-ci/slipway/shared/systemd"
	"github.com/slipway-ci/slipway/shared/version"
)

// stopWait bounds how long an agent that ends waits for steps that it cancels, and for
// the Docker engine to remove what it keeps there.
const stopWait = 20 * time.Second

// ErrReplaced is returned by Run once another program has taken the place of this
// one, and the agent has ended for it: upgrade.Again goes on as that.
var ErrReplaced = errors.New("the agent restarts with a new binary")

// Run runs an agent until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	// Any user of an image must reach what is mounted for its step, whatever shell has started
	// the agent. The gateway and the steps inherit it; what is private has a mode that says so.
	unix.Umask(0o022)
	findHome()
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	if ready := cfg.Ready; ready != nil {
		var once sync.Once
		cfg.Ready = func(i Info) { once.Do(func() { ready(i) }) }
	}
	for before := (past{born: time.Now()}); ; {
		if cfg.Kit != nil {
			cfg.Bucket.CredentialsFile = StoreCredentialsFile(cfg.Dir, cfg.Kit.Store)
		}
		a := &agent{cfg: cfg, member: newMembership(cfg), past: before}
		a.told.Store(before.told)
		err := a.begin(ctx)
		if !errors.Is(err, errAnew) {
			return err
		}
		if ctx.Err() != nil || a.forced.Load() {
			return nil // it was told to end just then
		}
		before = a.past
		before.known, before.told = before.known || a.known.Load(), a.told.Load()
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

// begin runs an agent with the executors that it finds.
func (a *agent) begin(ctx context.Context) error {
	cfg := a.cfg
	// Users of containers pass through it to their workspaces.
	if err := os.MkdirAll(cfg.Dir, 0o755); err != nil {
		return ci.Errorf(ci.Invalid, "cannot create the agent's directory: %w", err)
	}
	if err := private(cfg.RuntimeDir); err != nil {
		return err
	}
	defer os.Remove(cfg.RuntimeDir) // it stays while another agent has sockets there
	unlock, err := lock(filepath.Join(cfg.Dir, "lock"))
	if err != nil {
		return err
	}
	defer unlock()
	alone, err := onlyHere(cfg.Identity.Identity())
	if err != nil {
		return err
	}
	defer alone()
	if a.link, err = newLink(cfg, version.String(), func(h gateway.Hint) { a.sup.Hint(h.Attempt, h.Name, h.Body) }); err != nil {
		return err
	}
	machine, err := host.Read(cfg.Dir)
	if err != nil {
		return err
	}
	if err := host.EndStrays(ctx, a.id()); err != nil {
		cfg.Log.Warn("cannot stop processes left by an earlier agent; they may interfere with steps", "error", err)
	}
	if why := failpoint.Value("BROKEN"); why != "" {
		return ci.Errorf(ci.Invalid, "%s", why) // a program that does not come up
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
	a.host, a.bucket, a.runtimes, a.stopped = machine, bucket, rts, make(chan struct{}, 1)
	a.notices, a.moved = make(chan notice.Notice, 1), make(chan struct{}, 1)
	a.here, a.gone = context.WithCancel(context.WithoutCancel(ctx))
	defer a.gone()
	stopRegistry, err := a.openRegistry(ctx)
	if err != nil {
		return err
	}
	defer stopRegistry()
	if err := a.wire(ctx); err != nil {
		return err
	}
	a.wired.Store(true)
	return a.run(ctx)
}

// agent is the parts of a running agent.
type agent struct {
	cfg       Config
	member    *membership
	addresses *addressbook.Book
	host      host.Info
	bucket    *objectstore.S3
	runtimes  *runtimes
	link      *gateway.Links
	wall      *firewall // nil where no containers run, or not in this host's network

	registry *registryproxy.Endpoint // nil if the engine cannot reach it
	engines  *privateEngines         // nil without a Docker engine
	wired    atomic.Bool             // wire has returned

	proxy     *proxy.Client
	instances *instance.Manager
	binary    *builderFiles
	refresher *refresher
	measuring singleflight.Group // of hostUsage

	gossip  *gossip.Gossip
	sup     *supervisor.Supervisor
	session *session.Session
	disk    *disk.Keeper
	work    *checkout.Manager
	caches  *cache.Manager
	health  *hostHealth
	quit    func()        // ends the agent
	told    atomic.Bool   // somebody has told the agent to end once nothing runs
	stopped chan struct{} // capacity 1: it is to look whether anything does
	forced  atomic.Bool   // it was told to end, and to cancel what runs
	upgrade *upgrade.Upgrader
	notices chan notice.Notice // capacity 1: this host goes
	moved   chan struct{}      // capacity 1: the cluster has another store, or other keys for it
	past    past
	known   atomic.Bool     // a coordinator has a session with it
	anew    atomic.Bool     // this life ends for the next one
	here    context.Context // ends shortly before the host goes, by gone
	gone    context.CancelFunc
	leaving atomic.Pointer[string] // why no more steps are taken before the end
}

func (a *agent) id() ci.AgentID { return ci.AgentID(a.cfg.Identity.Identity().NodeID) }

// wire makes the parts; nothing runs yet, but gossip, which has its sockets.
func (a *agent) wire(ctx context.Context) error {
	cfg, me := a.cfg, a.cfg.Identity.Identity()
	helps := host.Mark(a.id())
	work := checkout.New(checkout.Config{
		Dir: cfg.Dir, Env: append(assignments(cfg.StepEnv), helps), Archive: a.archive, RemoveAll: a.removeAll(ctx), Log: cfg.Log,
		Paths: cfg.has(ci.ExecutorProcess), // whose steps read what the agent may read
	})
	ship := logship.New(logship.Config{
		Bucket: a.bucket, Log: cfg.Log, MaxLog: cfg.LogLimit, Quota: cfg.logSpool(host.DiskSize(cfg.Dir), host.DiskFree(cfg.Dir)),
		Relieve: func() bool { return a.disk.Relieve() }, // which is made below
	})
	takeOver := a.takeOver
	if os.Geteuid() == 0 {
		takeOver = nil // root reads everything
	}
	caches := cache.New(cache.Config{
		Dir: filepath.Join(cfg.Dir, "cache"), Env: []string{helps}, RemoveAll: a.removeAll(ctx), Log: cfg.Log, Bucket: a.bucket, TakeOver: takeOver,
	})
	if e := a.runtimes.engine; e != nil && a.runtimes.gateway != nowhere {
		a.wall = newFirewall(filepath.Join(cfg.Dir, "firewall"), e.Reach, func() string { return a.link.Endpoint(ci.ExecutorDocker) }, cfg.Log)
	}
	a.engines = a.newPrivateEngines()
	line := &sessionLine{}
	var err error
	if a.disk, err = a.housekeeping(work, caches); err != nil {
		return err
	}
	a.work = work
	a.caches = caches
	a.health = a.newHostHealth()
	deps := supervisor.Deps{
		Dir: cfg.Dir, BootID: a.host.BootID, Runtimes: a.runtimes.byExecutor,
		Credentials: line.Credentials, UploadSteps: line.UploadSteps, SplitTests: line.SplitTests, Attach: a.attach, SecretsPrefix: cfg.secretsPrefix(),
		Session: line, Workspaces: workspaces{work}, Caches: cacheLeases{caches},
		Doors: doors{a.link, cfg.Bucket.Region, me.Cluster, a.id(), a.runtimes.engine, a.wall, a.engines}, Logs: logs{ship}, Store: ship, InputsWithin: ship.InputsWithin, Disk: a.disk, Health: a.health, Trouble: ship.Trouble, Refused: ship.Refused, Serves: a.member.serves,
		Sweeps: sweeps(work, caches, cfg.Log), RemoveAll: a.removeAll(ctx), TakeOver: takeOver,
		Registry: a.attemptRegistry, JobEndpoint: a.jobEndpoint, Builder: a.builder(),
		StepEnv: cfg.StepEnv, MaxAttempts: cfg.Life.Steps, UploadDeadline: cfg.UploadDeadline, Boottime: host.Boottime, Log: cfg.Log,
	}
	a.engines.addTo(ctx, &deps)
	if a.sup, err = supervisor.New(deps); err != nil {
		return err
	}
	a.link.Hold(setup(cfg, a.runtimes.gateway), a.sup.Attempts())
	// What was adopted is held by now; all else is of attempts that are over.
	if err := errors.Join(work.Sweep(), caches.Sweep()); err != nil {
		cfg.Log.Warn("cannot clean up after earlier attempts", "error", err)
	}
	a.addresses = addressbook.Open(cfg.Dir, me.Cluster)
	a.gossip, err = gossip.Start(gossip.Config{
		NodeName: me.NodeID, Bind: cfg.GossipBind, Advertise: cfg.GossipAdvertise, Key: cfg.GossipKey, Cluster: me.Cluster, Log: cfg.Log,
		Seeds: func() []string { return a.seeds(a.gossip.Members()) },
		Meta:  gossip.Meta{Version: cfg.Version, Role: string(pki.RoleAgent), NodeID: me.NodeID, Zone: cfg.Zone},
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
		Agent: a.describe(), Cluster: me.Cluster,
		Coordinators: a.nearFirst, Found: a.gossip.Changed, Registered: a.registered,
		Again: a.past.known, Keys: keys, Store: func(mark string) { a.storeIs(mark); a.refresher.connected() },
		TLS:  func() *tls.Config { return cfg.Identity.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP) },
		Work: sessionWork{a.sup}, News: a.sup.Changed(), Tail: ship, Instances: a.instances,
		DiskFree: a.health.disk.Free, Boottime: host.Boottime, Refuses: a.refuses, Orders: orders{a}, Log: cfg.Log,
	})
	line.s = a.session
	a.refresher = newRefresher(cfg, a.session.StoreCredentials, ship.Refused, a.disk.Relieve)
	a.upgrade = upgrade.New(upgrade.Config{
		Dir: cfg.Dir, Check: cfg.CheckProgram, Log: cfg.Log,
		TLS: func() *tls.Config { return cfg.Identity.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP) },
		Coordinators: func() []string {
			var addrs []string
			for _, c := range a.nearFirst() {
				addrs = append(addrs, c.Addr)
			}
			return addrs
		},
	})
	return nil
}

// registered takes what a coordinator says of where this agent belongs.
func (a *agent) registered(p ci.Pool) {
	a.known.Store(true)
	if err := a.member.registered(p); err != nil {
		a.cfg.Log.Warn("cannot save this agent's pool: the next start uses the previous one", "pool", p.Name, "error", err)
	}
}

// describe says what the agent is and has. Tags of the join token stand above its
// own: they are the cluster's word, not the host's.
func (a *agent) describe() ci.Agent {
	name := a.cfg.Name
	if name == "" {
		name = a.host.Hostname
	}
	tags := a.host.Tags(a.runtimes.info.Version, a.cfg.Tags)
	if a.cfg.Zone != "" {
		tags["zone"] = a.cfg.Zone
	}
	if k := a.member.current(); k != nil {
		maps.Copy(tags, k.Tags)
	}
	described := ci.Agent{
		ID: a.id(), Name: name, BootID: a.host.BootID, Version: a.cfg.Version, Queues: a.cfg.Queues,
		Tags: tags, Capacity: capacity(a.host.Capacity, a.cfg.Capacity),
		Slots: a.cfg.Slots, Executors: a.runtimes.offers(a.cfg.Executors), Temporary: a.cfg.Temporary,
		Capabilities: append([]ci.Capability{
			ci.CapSecrets, ci.CapRegistryAuth, ci.CapGitCredentials, ci.CapRestricted, ci.CapCacheHome, ci.CapCacheRemote, ci.CapInputs,
			ci.CapCacheRemoval,
			ci.CapEnvironment, ci.CapStepServices, ci.CapRunsIn, ci.CapStoreCredentials, ci.CapServiceOptions, ci.CapServiceData,
			ci.CapProcesses, ci.CapBeforeOptions, ci.CapHostCheck, ci.CapShardChecks,
			ci.CapServiceMetrics, ci.CapSites, ci.CapTestSplit, ci.CapWorkdir, ci.CapEgress, ci.CapChanges, ci.CapSources,
		}, a.registryCapabilities()...),
	}
	if a.cfg.Builds {
		described.Capabilities = append(described.Capabilities, ci.CapDataCare, ci.CapDataInventory)
	}
	a.engines.declare(&described)
	a.runtimes.declare(&described)
	return described
}

// archive opens the source of a dirty work tree.
func (a *agent) archive(ctx context.Context, tenant ci.TenantID, sha256 string) (io.ReadCloser, error) {
	return a.bucket.Get(ctx, logpath.Source(a.session.Root(), tenant, sha256), 0, -1)
}

// run starts everything, what others lean on first, and stops it in reverse.
func (a *agent) run(ctx context.Context) error {
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	a.quit = quit
	if a.past.told {
		why := "it was asked to stop, and exits when its steps have finished"
		a.leaving.Store(&why)
		a.sup.CloseDoor()
		a.stopped <- struct{}{}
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
		g.Add("offers", a.offer)
		g.Add("same engine", a.sameEngine)
		if a.engines.Available() {
			g.Add("private engine probes", a.probeEngines)
			g.Add("private engine reports", a.reportEngines)
		}
	case a.runtimes.missing != nil:
		g.Add("engine", a.awaitEngine)
	}
	if a.wall != nil {
		g.Add("firewall", a.wall.run)
	}
	// Until steps have ended, which may take their grace: else this agent counts as hung.
	g.Add("systemd", systemd.Service{Pulse: a.pulse, Stays: true, Log: a.cfg.Log}.Run)
	g.Add("proxy", a.proxy.Run)
	g.Add("instances", a.instances.Run)
	// Workers report over the session, but live on without it: it goes first.
	g.Add("supervisor", a.sup.Run)
	g.Add("disk", a.disk.Run)
	g.Add("health", a.watchHealth)
	g.Add("mirrors", a.work.Run)
	// An agent that restarts by itself, or fails, has not stopped.
	a.session.AnnounceStop(func() bool { return ctx.Err() != nil && !a.anew.Load() && !a.upgrade.Replaced() })
	g.Add("session", a.hold)
	g.Add("renewal", a.renew)
	g.Add("store", a.followStore)
	g.Add("store credentials", a.refresher.run)
	g.Add("ready", a.ready)
	g.Add("notices", a.watchNotices)
	g.Add("life", func(ctx context.Context) error { return a.live(ctx, quit) })
	g.Add("stop", func(ctx context.Context) error { return a.end(ctx, quit) })
	g.Add("upgrade", func(ctx context.Context) error {
		defer quit()
		return a.upgrade.Run(ctx)
	})
	g.Add("shutdown", a.shutdown) // goes while all else still works
	err := g.Run(ctx)
	a.stopEngines(ctx)
	if err == nil && a.upgrade.Replaced() {
		return ErrReplaced
	}
	return err
}

// hold keeps the line to the coordinators. When this agent may not go on and its
// steps were given to others, they go first.
func (a *agent) hold(ctx context.Context) error {
	err := a.session.Run(ctx)
	var end *session.End
	if !errors.As(err, &end) || !end.Gone {
		return err
	}
	a.cfg.Log.Error("this agent cannot continue; stopping its steps, whose results are no longer accepted", "error", err)
	a.sup.Set(a.sup.Seen(), true, nil, nil)
	a.silence(ctx, a.sup.CancelAll(ci.ReasonAgentShutdown))
	return err
}

// silence waits until nothing runs here any more, and nothing of it is left to
// the runtimes. Nobody takes what there is to report, so that the attempts
// themselves would never be over.
func (a *agent) silence(ctx context.Context, grace time.Duration) {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	late := time.After(max(stopWait, grace+stopWait/2))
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
		case <-late:
			a.cfg.Log.Warn("steps are left behind", "steps", running)
			return
		}
	}
}

// pulse goes through what must not hang, whether or not a coordinator answers.
func (a *agent) pulse(ctx context.Context) {
	a.sup.Pulse(ctx)
	a.session.LastAck()
}

// ready tells when the agent has registered.
func (a *agent) ready(ctx context.Context) error {
	if err := a.session.Connected(ctx); err != nil || a.cfg.Ready == nil {
		return nil //nolint:nilerr // it was stopped before
	}
	d := a.describe()
	a.cfg.Ready(Info{ID: d.ID, Name: d.Name, Executors: d.Executors, Docker: a.runtimes.info.Version, Gossip: a.gossip.Addr()})
	return nil
}

// shutdown ends the steps of an agent that does not leave them running.
func (a *agent) shutdown(ctx context.Context) error {
	<-ctx.Done()
	if a.anew.Load() {
		return nil
	}
	cancels := a.forced.Load() || a.cfg.CancelOnStop != nil && a.cfg.CancelOnStop()
	if !cancels || a.upgrade.Replaced() {
		return nil
	}
	grace := a.sup.CancelAll(ci.ReasonAgentShutdown)
	// Who leaves before a step's grace is over leaves it running.
	wait, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(stopWait, grace+stopWait/2))
	defer cancel()
	if err := a.sup.Idle(wait); err != nil {
		a.cfg.Log.Warn("steps are still running; the next agent process adopts them", "error", err)
	}
	return nil
}

// assignments renders variables as KEY=VALUE.
func assignments(vars map[string]string) []string {
	out := make([]string, 0, len(vars))
	for k, v := range vars {
		out = append(out, k+"="+v)
	}
	return out
}
