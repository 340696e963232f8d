package sim

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/agent/runs/logship"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

// agent is one build host. Its folder and its engine outlive its processes.
type agent struct {
	w      *world
	host   string
	zone   string // of a coordinator: its host
	dir    string
	tls    *pki.Source
	engine *dock
	gate   gate // of calls to the bucket

	mu     sync.Mutex
	boot   string
	booted time.Time
	proc   *agentProcess // nil while it is down
}

// agentProcess is supervisor and session.
type agentProcess struct {
	*lifecycle.Tasks
	ending atomic.Bool // nothing that fails now says anything
}

func (w *world) newAgent(host, zone string) *agent {
	a := &agent{w: w, host: host, zone: zone, dir: filepath.Join(w.dir, host), tls: w.identity(pki.RoleAgent, id.New()), boot: id.New(), booted: time.Now()}
	a.engine = w.newDock(host, a.boottime)
	return a
}

// boottime is not 0 at the beginning: the host has booted before.
func (a *agent) boottime() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Minute + time.Since(a.booted)
}

// start starts an agent on the host, unless there is one.
func (a *agent) start() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.proc != nil {
		return
	}
	log := a.w.log.With("host", a.host)
	ship := logship.New(logship.Config{Bucket: bucketOf{a}, Log: log})
	line := &lineOf{}
	sup, err := supervisor.New(supervisor.Deps{
		Dir: a.dir, BootID: a.boot, Runtimes: map[string]runtime.Runtime{executor: a.engine},
		Session: line, Workspaces: folders{dir: a.dir}, Caches: noCaches{}, Logs: logsOf{ship}, Store: ship, Trouble: ship.Trouble,
		Boottime: a.boottime, Log: log,
	})
	if err != nil {
		a.w.fail("agent %s does not start: %v", a.host, err)
		return
	}
	line.s = session.New(session.Config{
		Agent: ci.Agent{
			Name: a.host, BootID: a.boot, Version: "sim", Queues: []string{"default"}, Slots: slots,
			Capacity: ci.Resources{MilliCPU: 8000, Memory: 16 << 30}, Executors: []string{executor},
			Capabilities: ci.BaselineCapabilities(),
		},
		Orders:  orders.Handlers{orders.Check.Handle(a.check)},
		Cluster: a.w.authority.Cluster(), Coordinators: func() []session.Coordinator { return a.w.addresses(a.zone) }, Dial: a.w.net.dial(a.host),
		TLS:  func() *tls.Config { return a.tls.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP) },
		Work: workOf{sup, a.w}, News: sup.Changed(), Tail: ship, Boottime: a.boottime, Log: log,
	})
	a.proc = &agentProcess{Tasks: lifecycle.NewTasks(context.Background())}
	a.run(a.proc, "supervisor", sup.Run)
	a.run(a.proc, "session", line.s.Run)
}

// slots is how many steps an agent runs at once.
const slots = 4

func (a *agent) run(p *agentProcess, name string, run func(ctx context.Context) error) {
	p.Go(name, func(ctx context.Context) {
		if err := run(ctx); err != nil && ctx.Err() == nil && !p.ending.Load() {
			a.w.fail("agent %s: %s: %v", a.host, name, err)
		}
	})
}

// kill ends the agent and leaves its steps running.
func (a *agent) kill() {
	a.mu.Lock()
	proc := a.proc
	a.proc = nil
	a.mu.Unlock()
	if proc == nil {
		return
	}
	proc.ending.Store(true)
	a.w.net.crash(a.host)
	a.gate.kill()
	a.engine.gate.kill()
	if err := proc.Stop(); err != nil {
		a.w.fail("agent %s ends badly: %v", a.host, err)
	}
	a.w.net.crash(a.host)
}

// powerOff ends the host; the next start is another boot.
func (a *agent) powerOff() {
	a.kill()
	a.engine.down()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.boot, a.booted = id.New(), time.Now()
}

// freeze stops the agent, and not its steps, in its tracks.
func (a *agent) freeze() (thaw func()) {
	a.w.net.freeze(a.host, true)
	a.engine.gate.close()
	a.gate.close()
	return sync.OnceFunc(func() {
		a.gate.open()
		a.engine.gate.open()
		a.w.net.freeze(a.host, false)
	})
}

// What follows is the bridges that package agent has, and what is not simulated.

type lineOf struct{ s *session.Session }

func (l *lineOf) Accept(ctx context.Context, attempt ci.AttemptID, fence uint64) (bool, ci.Want, error) {
	return l.s.Accept(ctx, attempt, fence)
}

func (l *lineOf) Report(ctx context.Context, r wire.Report) (bool, error) {
	return l.s.Report(ctx, r)
}

type workOf struct {
	*supervisor.Supervisor
	w *world
}

func (w workOf) Fencing(after, grace time.Duration) {
	if w.w.broken.unfenced {
		after = 1000 * time.Hour
	}
	w.Supervisor.Fencing(after, grace)
}

type logsOf struct{ s *logship.Shipper }

func (l logsOf) Open(attempt ci.AttemptID, dir string, path logpath.Path) (supervisor.Log, error) {
	log, err := l.s.Open(attempt, dir, path)
	if err != nil {
		return nil, err
	}
	return log, nil
}

// bucketOf is the bucket as an agent that may be frozen reaches it.
type bucketOf struct{ a *agent }

func (b bucketOf) Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error) {
	if err := b.a.gate.pass(); err != nil {
		return "", err
	}
	if b.a.engine.lacksBucket() {
		return "", ci.Errorf(ci.Unavailable, "the host cannot reach the bucket")
	}
	return b.a.w.bucket.Put(ctx, key, r, size, opt)
}

func (b bucketOf) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if err := b.a.gate.pass(); err != nil {
		return nil, err
	}
	return b.a.w.bucket.Get(ctx, key, off, n)
}

func (b bucketOf) List(ctx context.Context, prefix, after string) ([]objectstore.Object, error) {
	if err := b.a.gate.pass(); err != nil {
		return nil, err
	}
	return b.a.w.bucket.List(ctx, prefix, after)
}

// folders are workspaces of steps that need none.
type folders struct {
	supervisor.Workspaces // for the methods that only caches and carried workspaces need
	dir                   string
}

func (folders) Date(context.Context, ci.AttemptID) error { return nil }

func (f folders) Prepare(context.Context, *wire.Assignment, *workspacefiles.Start, []ci.GitCredential, string, func(string)) (supervisor.Workspace, error) {
	return supervisor.Workspace{Dir: filepath.Join(f.dir, "work")}, nil
}

func (folders) Adopt(ci.AttemptID, supervisor.Workspace) {}
func (folders) Release(ci.AttemptID) error               { return nil }

// noCaches has the methods that the supervisor calls for a step without caches.
type noCaches struct{ supervisor.Caches }

func (noCaches) Acquire(context.Context, *wire.Assignment, string, func(string)) ([]supervisor.CacheLease, error) {
	return nil, errors.New("the sim has no caches")
}

func (noCaches) Adopt(*wire.Assignment, []supervisor.CacheLease) {}
func (noCaches) Unmount(ci.AttemptID)                            {}
func (noCaches) HandOver(context.Context, ci.AttemptID)          {}
func (noCaches) Release(ci.AttemptID, bool)                      {}
