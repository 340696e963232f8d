//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"
)

// fleet is the simulated agents. Each has the real agent's session, with its own
// certificate and connection. A step runs nothing: it holds its slot until finishOldest ends it.
type fleet struct {
	agents   []*agent
	slots    int // of all agents
	running  chan step
	refusing atomic.Bool
	tasks    *lifecycle.Tasks

	started  atomic.Int64 // attempts whose acceptance was committed
	repeated atomic.Int64 // those of them that were not their step's first
	probes   sync.Map     // ci.TenantID to chan time.Time, which receives when its step starts
}

// step is a running attempt.
type step struct {
	agent   *agent
	attempt ci.AttemptID
}

// agent implements session.Work.
type agent struct {
	fleet   *fleet
	session *session.Session
	news    chan struct{}

	mu       sync.Mutex
	seen     wire.Index
	assigned map[ci.AttemptID]bool
	running  map[ci.AttemptID]wire.Progress
}

func newFleet(ctx context.Context, c *cluster, agents, slots int) (*fleet, error) {
	f := &fleet{slots: agents * slots, running: make(chan step, 2*agents*slots), tasks: lifecycle.NewTasks(ctx)}
	booted := time.Now()
	for i := range agents {
		name := fmt.Sprint("agent-", i)
		bundle, err := c.secret.Authority.Issue(pki.RoleAgent, id.New(), nil, 24*time.Hour)
		if err != nil {
			return nil, err
		}
		identity, err := pki.NewSource(bundle)
		if err != nil {
			return nil, err
		}
		var coordinators []session.Coordinator
		for zone, m := range c.members {
			coordinators = append(coordinators, session.Coordinator{Addr: m.node, Distance: session.OtherZone})
			if zone == i%len(c.members) {
				coordinators[zone].Distance = session.SameZone
			}
		}
		a := &agent{fleet: f, news: make(chan struct{}, 1), assigned: map[ci.AttemptID]bool{}, running: map[ci.AttemptID]wire.Progress{}}
		a.session = session.New(session.Config{
			Agent: ci.Agent{
				Name: name, BootID: name, Queues: []string{"default"}, Tags: map[string]string{"os": "linux", "arch": "amd64"},
				Capacity: ci.Resources{MilliCPU: int64(slots) * 2000, Memory: int64(slots) << 32, Disk: 1 << 40}, Slots: slots,
				Executors: []string{ci.ExecutorDocker}, Capabilities: ci.Capabilities(),
			},
			Cluster:      c.secret.Authority.Cluster(),
			Coordinators: func() []session.Coordinator { return coordinators },
			TLS:          func() *tls.Config { return identity.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP) },
			Work:         a, News: a.news, Refuses: f.refusal,
			Boottime: func() time.Duration { return time.Since(booted) },
			Log:      slog.New(slog.DiscardHandler),
		})
		f.agents = append(f.agents, a)
	}
	return f, nil
}

// run keeps all sessions open until ctx ends.
func (f *fleet) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return f.tasks.Run(ctx) })
	for _, a := range f.agents {
		g.Go(func() error { return a.session.Run(ctx) })
	}
	return g.Wait()
}

// acknowledged waits until each agent has had a heartbeat acknowledged that it sent after this call.
func (f *fleet) acknowledged(ctx context.Context) error {
	for range 2 { // the first may have been in flight
		before := make([]time.Duration, len(f.agents))
		for i, a := range f.agents {
			before[i] = a.session.LastAck()
		}
		err := await(ctx, func() error {
			for i, a := range f.agents {
				if a.session.LastAck() == before[i] {
					return fmt.Errorf("no heartbeat of agent %d is acknowledged", i)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// refuse sets whether the agents refuse new steps, as they do when their disks are full.
func (f *fleet) refuse(refusing bool) {
	f.refusing.Store(refusing)
	for _, a := range f.agents {
		a.notify()
	}
}

func (f *fleet) refusal() string {
	if f.refusing.Load() {
		return "the benchmark is filling the queue"
	}
	return ""
}

// finishOldest reports the exit and the final result of the step that has run longest.
func (f *fleet) finishOldest(ctx context.Context) error {
	var s step
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case s = <-f.running:
	}
	a := s.agent
	a.mu.Lock()
	p := a.running[s.attempt]
	delete(a.running, s.attempt)
	a.mu.Unlock()
	report := wire.Report{
		Attempt: p.Attempt, Fence: p.Fence, Outcome: ci.AttemptSucceeded, Exited: true,
		StartedAt: p.StartedAt, FinishedAt: time.Now(), Log: ci.LogManifest{Lines: 100, Bytes: 8000, Chunks: 1},
		Usage: usageAfter(time.Since(p.StartedAt)),
	}
	for _, report.Phase = range []string{wire.PhaseExited, wire.PhaseFinal} {
		if err := whileUnavailable(ctx, func() error { _, err := a.session.Report(ctx, report); return err }); err != nil {
			return err
		}
	}
	return nil
}

// Set accepts each new assignment.
func (a *agent) Set(at wire.Index, _ bool, assigned []wire.Assignment, removed []ci.AttemptID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.seen = at
	for _, attempt := range removed {
		delete(a.assigned, attempt)
	}
	for _, as := range assigned {
		if !a.assigned[as.Attempt] {
			a.assigned[as.Attempt] = true
			a.fleet.tasks.Go("accept", func(ctx context.Context) { a.accept(ctx, as) })
		}
	}
}

func (a *agent) accept(ctx context.Context, as wire.Assignment) {
	var run bool
	err := whileUnavailable(ctx, func() (err error) {
		run, _, err = a.session.Accept(ctx, as.Attempt, as.Fence)
		return err
	})
	if err != nil || !run {
		return // the cluster queues the step again, which counts as a repeat
	}
	now, f := time.Now(), a.fleet
	a.mu.Lock()
	a.running[as.Attempt] = wire.Progress{Attempt: as.Attempt, Fence: as.Fence, State: ci.AttemptRunning, StartedAt: now}
	a.mu.Unlock()
	a.notify()
	f.running <- step{a, as.Attempt}
	f.started.Add(1)
	if as.Number > 1 {
		f.repeated.Add(1)
	}
	if probe, ok := f.probes.LoadAndDelete(as.Tenant); ok {
		probe.(chan time.Time) <- now
	}
}

// notify asks for an early heartbeat, as the real agent does when a step changes state.
func (a *agent) notify() {
	select {
	case a.news <- struct{}{}:
	default:
	}
}

// Seen returns the index of the latest assignments.
func (a *agent) Seen() wire.Index {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.seen
}

// Progress lists the running steps for a heartbeat.
func (a *agent) Progress() []wire.Progress {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := slices.Collect(maps.Values(a.running))
	for i := range all {
		all[i].Usage = usageAfter(time.Since(all[i].StartedAt).Truncate(usageInterval))
	}
	return all
}

// usageInterval is how often a real agent updates a step's usage.
const usageInterval = 6 * time.Second

// usageAfter returns the usage of a step that has kept one CPU busy.
func usageAfter(elapsed time.Duration) ci.Usage {
	bytes := elapsed.Milliseconds() << 10
	return ci.Usage{CPU: elapsed, MaxMemory: min(bytes, 256<<20), ReadBytes: bytes, WriteBytes: bytes}
}

// Fencing does nothing: no simulated step stops when its agent is disconnected.
func (*agent) Fencing(_, _ time.Duration) {}

// Acked does nothing, for the same reason.
func (*agent) Acked(time.Duration) {}
