package sim

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/coordinator/fleet/dispatch"
	"github.com/slipway-ci/slipway/coordinator/fleet/scheduler"
	"github.com/slipway-ci/slipway/coordinator/runs/engine"
	"github.com/slipway-ci/slipway/coordinator/runs/logs"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// coordinator is one host of the cluster. Its disk outlives its processes.
type coordinator struct {
	w     *world
	host  string
	tls   *pki.Source
	disk  *disk
	snaps *snapshots

	mu   sync.Mutex
	proc *member // nil while it is down
}

// member is a coordinator's process: what package coordinator wires, less the
// parts that only serve people.
type member struct {
	store    *state.Store
	node     *consensus.Node
	dispatch *dispatch.Service
	engine   *engine.Engine
	sched    *scheduler.Scheduler
	mux      *consensus.Mux
	tasks    *lifecycle.Tasks
	started  atomic.Bool
	led      atomic.Bool // once
	ending   atomic.Bool // nothing that fails now says anything
}

func (w *world) newCoordinator(host string) *coordinator {
	return &coordinator{
		w: w, host: host, tls: w.identity(pki.RoleCoordinator, id.New()),
		disk: newDisk(), snaps: newSnapshots(),
	}
}

func (c *coordinator) id() string { return c.tls.Identity().NodeID }

// up returns the process, or nil.
func (c *coordinator) up() *member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.proc
}

// start starts a process on the host, unless there is one.
func (c *coordinator) start() {
	if c.up() != nil {
		return
	}
	m, err := c.open()
	if err != nil {
		c.w.fail("coordinator %s does not start: %v", c.host, err)
		return
	}
	c.mu.Lock()
	c.proc = m
	c.mu.Unlock()
}

func (c *coordinator) open() (*member, error) {
	w := c.w
	log := w.log.With("host", c.host)
	ln, err := w.net.listen(c.host)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(w.dir, c.host)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	m := &member{store: state.New(), tasks: lifecycle.NewTasks(context.Background())}
	m.mux = consensus.NewMux(ln, c.tls, log)
	m.node, err = consensus.Open(consensus.Config{
		Dir: dir, ID: c.id(), ClusterID: w.authority.Cluster(), Listener: m.mux.Raft(), TLS: c.tls, Resolve: w.resolve,
		Expect: len(w.coordinators), Seen: w.seen, Addr: nodeAddr(c.host), Zone: c.host, Profile: w.profile, Store: m.store, Log: log,
		Dial: w.net.dial(c.host), Storage: &consensus.Storage{Log: c.disk, Snapshots: c.snaps},
	})
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	verify, inTerm := m.node.Verify, m.node.InTerm
	if w.broken.unverified {
		verify = func(context.Context) error { return nil }
		inTerm = func(ctx context.Context) (context.Context, bool) { return ctx, m.led.Load() }
	}
	m.dispatch = dispatch.New(dispatch.Config{
		Store: m.store, Proposer: m.node, Verify: verify, Now: m.node.Now, Root: root, Ready: m.ready,
		Members: dispatch.Members{
			InTerm: inTerm, Leader: m.node.LeaderID, WhileLeads: m.node.WhileLeads, Others: m.node.Others, Transport: m.node.Transport(),
		},
		Heartbeat: w.times.heartbeat, SuspectAfter: w.times.suspect, Checkpoint: w.times.checkpoint, Fencing: w.times.fencing, Log: log,
	})
	reader := logs.New(logs.Config{Bucket: w.bucket, Tailer: m.dispatch, Log: log})
	m.sched = scheduler.New(scheduler.Deps{Store: m.store, Proposer: m.node, Now: m.node.Now, Log: log})
	m.engine = engine.New(engine.Deps{
		Source: m.store, Proposer: m.node, Now: m.node.Now, NewID: id.New, Heard: m.dispatch.Heard, Status: reader, Root: root,
		LostAfter: w.times.lostAfter, LostAfterStop: w.times.fencing.LostAfter, Log: log,
	})
	c.run(m, log)
	return m, nil
}

// run starts the parts of a process.
func (c *coordinator) run(m *member, log *slog.Logger) {
	begin := func(name string, run func(ctx context.Context) error) {
		m.tasks.Go(name, func(ctx context.Context) {
			if err := run(ctx); err != nil && ctx.Err() == nil && !m.ending.Load() {
				c.w.fail("coordinator %s: %s: %v", c.host, name, err)
			}
		})
	}
	routes := http.NewServeMux()
	routes.Handle(m.dispatch.Handler())
	routes.Handle(m.dispatch.BatchHandler())
	routes.Handle(m.node.PeerHandler())
	routes.Handle(m.node.MembershipHandler())
	path, peers := m.dispatch.PeerHandler()
	routes.Handle(path, m.node.Members(peers))
	server := &http.Server{
		Handler: routes, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute,
		HTTP2:    &http.HTTP2Config{SendPingTimeout: 15 * time.Second, PingTimeout: 15 * time.Second},
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	begin("node port", m.mux.Run)
	begin("serve", func(ctx context.Context) error {
		stop := context.AfterFunc(ctx, func() { _ = server.Close() })
		defer stop()
		if err := server.Serve(m.mux.HTTP()); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	begin("raft", m.node.Run)
	begin("dispatch", m.dispatch.Run)
	begin("leader", func(ctx context.Context) error {
		return m.node.Lead(ctx, func(ctx context.Context) error {
			m.led.Store(true)
			m.dispatch.BeginTerm()
			var g lifecycle.Group
			g.Add("members", m.node.KeepMembers)
			g.Add("engine", m.engine.Run)
			g.Add("scheduler", m.sched.Run)
			g.Add("host health", reconciletest.Monitor().Bind(m.dispatch.HostHealth))
			g.Add("liveness", m.dispatch.Liveness)
			return g.Run(ctx)
		})
	})
}

// ready refuses agents until this process has once known a leader.
func (m *member) ready() error {
	if _, ok := m.node.Leader(); ok {
		m.started.Store(true)
	}
	if !m.started.Load() {
		return ci.Errorf(ci.Unavailable, "the coordinator is starting")
	}
	return nil
}

// stop ends the process: as an operator does, who lets it hand leadership over,
// or as a crash, of which the network sees nothing but the end.
func (c *coordinator) stop(crash bool) {
	c.mu.Lock()
	m := c.proc
	c.proc = nil
	c.mu.Unlock()
	if m == nil {
		return
	}
	m.ending.Store(true)
	if crash {
		m.node.Abandon()
		c.w.net.crash(c.host)
		c.disk.gate.kill()
	}
	if err := m.tasks.Stop(); err != nil {
		c.w.fail("coordinator %s ends badly: %v", c.host, err)
	}
	c.w.net.crash(c.host) // what a process leaves open, its host closes
}

// freeze stops the process in its tracks, as SIGSTOP does: whatever it was about
// to send or to write hangs, and is sent and written when it goes on.
func (c *coordinator) freeze() (thaw func()) {
	c.w.net.freeze(c.host, true)
	c.disk.gate.close()
	return sync.OnceFunc(func() {
		c.disk.gate.open()
		c.w.net.freeze(c.host, false)
	})
}
