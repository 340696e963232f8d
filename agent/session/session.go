// Package session is an agent's line to the coordinators: it finds one,
// registers, takes assignments, sends heartbeats and answers requests for live
// log records. When the line breaks it looks for another, for ever.
package session

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/id"
	"github.com/slipway-ci/slipway/shared/join"
	"github.com/slipway-ci/slipway/shared/lifecycle"
	"github.com/slipway-ci/slipway/shared/logpath"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Index is the age of a set of assignments.
type Index struct{ Epoch, Applied uint64 }

// Work is what the assignments go to and progress comes from.
type Work interface {
	// Set takes the full set or a delta; it must not block.
	Set(at Index, full bool, assigned []wire.Assignment, removed []ci.AttemptID)
	// Seen returns the highest index taken.
	Seen() Index
	// Progress returns what heartbeats carry.
	Progress() []wire.Progress
	// Fencing takes how long steps that must not outlive the line may run on
	// without an acknowledged heartbeat, and what grace they get then.
	Fencing(after, grace time.Duration)
	// Acked takes when, by the clock of Config.Boottime, a heartbeat was sent that
	// has been acknowledged: the coordinators count from no earlier moment. It
	// must not block.
	Acked(sent time.Duration)
}

// Tailer reads live log records: at most limit from record number from on (a
// negative one counts back from the end), waiting for the first at most wait.
type Tailer interface {
	Tail(ctx context.Context, attempt ci.AttemptID, from int64, limit int, wait time.Duration) (records []logpath.Record, next int64, end bool, err error)
}

// Order asks something of the agent itself.
type Order struct {
	Kind        string // disk, collect, stop, upgrade, console
	DryRun, All bool
	Kinds       []string
	Force       bool
	Reason      string
	Upgrade     string // its id
	Program     string // hex sha256 of the program to run
	Console     []byte // a service.ConsoleRequest in JSON
	// Assignment is the rejected attempt that a check is about; nil without one.
	Assignment *wire.Assignment
}

// Answer is what an order brought.
type Answer struct {
	Disk    *ci.DiskReport
	Evicted []ci.DiskEviction
	Program string // hex sha256 of the one that runs
	Console []byte // a service.ConsoleResponse in JSON
	// Then is done once the answer is out, or could not be given; nil is allowed.
	Then func()
}

// Orders does what is asked of the agent itself. An error goes to who asked.
type Orders interface {
	Do(ctx context.Context, o Order) (Answer, error)
}

// Config is what a Session needs.
type Config struct {
	Agent   ci.Agent // name, boot id, version, queues, tags, capacity, slots, executors
	Cluster string   // its id
	// Coordinators returns those that may be called.
	Coordinators func() []Coordinator
	// Found is a channel that closes when Coordinators may have changed; nil
	// is allowed, the session then looks every second.
	Found func() <-chan struct{}
	// Registered takes the pool that a registration was answered with; nil is allowed.
	Registered func(ci.Pool)
	// Again says that this process has had a session before.
	Again bool
	// Keys returns the revision of the keys in the agent's kit; nil for one without
	// a kit, whose keys are nobody's to renew.
	Keys func() uint64
	// Store takes the mark of the bucket that new kits have, from each coordinator that
	// this agent comes to. It must not block; nil is allowed.
	Store func(mark string)
	// TLS returns the configuration for a dial to a coordinator.
	TLS func() *tls.Config
	// Dial makes the connections below it; nil is the network of the host. For
	// simulations.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	Work Work
	// News receives when Progress should not wait for the next heartbeat.
	News <-chan struct{}
	Tail Tailer
	// DiskFree returns the free part of the agent's disk, 0..1; nil is allowed.
	DiskFree func() float64
	// Boottime is time since the host's boot, suspensions included.
	Boottime func() time.Duration
	// Refuses returns why the agent takes no new steps, or ""; nil is allowed.
	Refuses func() string
	// Orders does what is asked of the agent itself; nil refuses everything.
	Orders Orders
	// Instances runs service instances; nil is allowed.
	Instances Instances
	Log       *slog.Logger
}

const (
	defaultHeartbeat = 3 * time.Second
	callTimeout      = 15 * time.Second
	// What runs here with on_disconnect: stop has a minute without an acknowledged
	// heartbeat: a coordinator that hangs, and another that is cut off, must not use
	// it up before a third is tried.
	dialTimeout = 5 * time.Second
	beatTimeout = 5 * time.Second
	// lastBeatTimeout lets the agent exit within 2 s of a signal.
	lastBeatTimeout = time.Second
	// newsPause keeps a burst of changes from becoming as many heartbeats.
	newsPause = 50 * time.Millisecond
	// maxMisses is how many heartbeats may fail before another coordinator is tried.
	maxMisses = 3
)

// Session is the line of one agent. It is safe for concurrent use.
type Session struct {
	cfg Config // mu guards the capabilities and tags of its Agent

	updating sync.Mutex // keeps an older registration from overtaking a newer one

	mu          sync.Mutex
	line        *line
	up          chan struct{} // closed while there is a line, replaced when it breaks
	incarnation uint64        // 0: to be registered
	registered  bool          // once, by this process
	executors   []string      // what is offered
	root        string
	heartbeat   time.Duration
	lastAck     time.Duration
	selfFence   time.Duration
	// leaseEnd is when, by Config.Boottime, Work stops the steps that must not outlive the connection.
	leaseEnd time.Duration
	// reconnectWindow is from the latest heartbeat's response; see pause.
	reconnectWindow time.Duration

	shut   shut  // only Run's goroutine
	route  route // likewise, and those that it waits for
	homing homing
	// instancesSeen is the latest state of instances received; only watchInstances uses it.
	instancesSeen Index
	leaves        atomic.Bool
	stopping      func() bool // see AnnounceStop
}

// New returns a session without a line; Run makes one.
func New(cfg Config) *Session {
	cfg.Agent.Instance = id.New()
	return &Session{cfg: cfg, executors: cfg.Agent.Executors, registered: cfg.Again, up: make(chan struct{}), heartbeat: defaultHeartbeat, homing: homing{}.withDefaults()}
}

// Root returns where the cluster's objects lie; empty before the first registration.
func (s *Session) Root() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.root
}

// LastAck returns when the last heartbeat was sent that was acknowledged, by the
// clock of Config.Boottime. It is zero before the first.
func (s *Session) LastAck() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastAck
}

// Connected waits until the session has a line, or ctx ends.
func (s *Session) Connected(ctx context.Context) error {
	_, err := s.wait(ctx)
	return err
}

// Run keeps the line up until ctx ends. It fails only with an End: this agent may
// not go on.
func (s *Session) Run(ctx context.Context) error {
	wait := newPauses()
	for ctx.Err() == nil {
		to, ok := s.route.pick(s.cfg.Coordinators(), time.Now())
		if !ok {
			s.pause(ctx, time.Second)
			continue
		}
		began := time.Now()
		err := s.hold(ctx, to.Addr)
		if ctx.Err() != nil {
			return nil
		}
		if end := s.ended(err); end != nil {
			return end
		}
		if end := s.shut.out(err, time.Now()); end != nil {
			return end
		}
		if errors.Is(err, errHome) {
			s.cfg.Log.Info("moving to a coordinator of this zone", "from", to.Addr)
			continue
		}
		lived := time.Since(began)
		s.route.broke(to.Addr, lived, time.Now())
		if lived > goodLine {
			wait.Reset()
		}
		s.cfg.Log.Warn("no connection to a coordinator; reconnecting", "coordinator", to.Addr, "error", err)
		s.pause(ctx, wait.Next())
	}
	return nil
}

// look waits for d, or less when there may be other coordinators.
func (s *Session) look(ctx context.Context, d time.Duration) {
	var found <-chan struct{}
	if s.cfg.Found != nil {
		found = s.cfg.Found()
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-found:
	case <-t.C:
	}
}

// hold makes a line and keeps it until something on it fails.
func (s *Session) hold(ctx context.Context, addr string) error {
	l := s.dial(addr)
	defer l.close()
	if err := s.register(ctx, l); err != nil {
		return err
	}
	l.tails = lifecycle.NewTasks(context.WithoutCancel(ctx)) // stopped by the group, in its turn
	l.calls.start(l.tails)
	s.set(l)
	defer s.set(nil)
	var g lifecycle.Group
	g.Add("tails", l.runTails)
	g.Add("heartbeat", func(ctx context.Context) error { return s.beat(ctx, l) })
	g.Add("assignments", func(ctx context.Context) error { return s.listen(ctx, l) })
	g.Add("home", func(ctx context.Context) error { return s.home(ctx, l) })
	if s.cfg.Instances != nil {
		g.Add("instances", func(ctx context.Context) error { return s.watchInstances(ctx, l) })
		g.Add("instance reports", func(ctx context.Context) error { return s.reportInstances(ctx, l) })
	}
	g.Add("fate", l.watch)
	err := s.judge(g.Run(ctx))
	switch {
	case ctx.Err() == nil:
	case s.leaves.Load():
		s.leave(ctx, l)
	case s.stopping != nil && s.stopping():
		s.lastBeat(ctx, l)
	}
	return err
}

// Leave has Run, when it ends, tell the coordinators that this agent is not coming
// back.
func (s *Session) Leave() { s.leaves.Store(true) }

// leave comes after the last heartbeat, which would open the session again.
func (s *Session) leave(ctx context.Context, l *line) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), beatTimeout)
	defer cancel()
	if _, err := l.client.Leave(ctx, &pb.LeaveRequest{Incarnation: l.incarnation}); err != nil {
		s.cfg.Log.Warn("cannot notify the coordinators of the shutdown: this agent will be listed as silent", "error", err)
	}
}

// AnnounceStop has Run, if stopping returns true when it ends, tell the coordinators that the
// agent was stopped on purpose. Call it before Run.
func (s *Session) AnnounceStop(stopping func() bool) { s.stopping = stopping }

// lastBeat sends the heartbeat that announces the stop.
func (s *Session) lastBeat(ctx context.Context, l *line) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastBeatTimeout)
	defer cancel()
	req := s.heartbeatRequest(l)
	req.Stopping = true
	_, err := l.client.Heartbeat(ctx, req)
	if err != nil {
		s.cfg.Log.Warn("cannot notify the coordinators of the shutdown: this agent may be listed as silent", "error", err)
	}
}

// set makes l the line that calls use, or none.
func (s *Session) set(l *line) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.line = l; l != nil {
		close(s.up)
	} else {
		s.up = make(chan struct{})
	}
}

// wait returns the line, as soon as there is one.
func (s *Session) wait(ctx context.Context) (*line, error) {
	for {
		s.mu.Lock()
		l, up := s.line, s.up
		s.mu.Unlock()
		if l != nil {
			return l, nil
		}
		select {
		case <-up:
		case <-ctx.Done():
			return nil, ci.Errorf(ci.Unavailable, "no coordinator answers: %w", context.Cause(ctx))
		}
	}
}

// register opens a session, unless this process has one that still stands.
func (s *Session) register(ctx context.Context, l *line) error {
	s.mu.Lock()
	l.incarnation = s.incarnation
	s.mu.Unlock()
	if l.incarnation != 0 {
		return nil
	}
	short, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	req := s.about()
	req.Started = !s.registered // only Run's goroutine comes here
	sent := s.cfg.Boottime()
	resp, err := l.client.Register(short, req)
	if err != nil {
		return fmt.Errorf("cannot register with %s: %w%s", l.addr, err, certHint(err))
	}
	l.incarnation = resp.GetIncarnation()
	if s.cfg.Registered != nil {
		s.cfg.Registered(join.PoolFrom(resp.GetPool()))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.registered = true
	s.incarnation, s.root = resp.GetIncarnation(), resp.GetStore().GetRoot()
	if d := seconds(resp.GetHeartbeatSeconds()); d > 0 {
		s.heartbeat = d
	}
	s.selfFence = seconds(resp.GetSelfFenceSeconds())
	s.leaseEnd = sent + s.selfFence
	s.cfg.Work.Fencing(s.selfFence, seconds(resp.GetFenceGraceSeconds()))
	s.cfg.Work.Acked(sent) // it is committed, which proves what a heartbeat proves
	return nil
}

// about is what registrations say of the agent.
func (s *Session) about() *pb.RegisterRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.cfg.Agent
	a.Executors = s.executors
	return wire.RegisterRequest(s.cfg.Cluster, &a)
}

// Offer tells the coordinators of other executors than before. The session stays, and all
// that runs in it.
func (s *Session) Offer(ctx context.Context, executors []string) error {
	return s.update(ctx, func() { s.executors = executors })
}

// Declare replaces the agent's capabilities and tags. The session stays, and all that runs in it.
func (s *Session) Declare(ctx context.Context, capabilities []ci.Capability, tags map[string]string) error {
	return s.update(ctx, func() {
		s.cfg.Agent.Capabilities = capabilities
		s.cfg.Agent.Tags = tags
	})
}

// Describe replaces the agent's executors, capabilities and tags with those that describe
// returns once there is a connection. describe must not call the session.
func (s *Session) Describe(ctx context.Context, describe func() ci.Agent) error {
	return s.update(ctx, func() {
		described := describe()
		s.executors = described.Executors
		s.cfg.Agent.Capabilities = described.Capabilities
		s.cfg.Agent.Tags = described.Tags
	})
}

func (s *Session) capabilities() []ci.Capability {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg.Agent.Capabilities
}

// update calls change with s.mu held, and registers the agent again.
func (s *Session) update(ctx context.Context, change func()) error {
	s.updating.Lock()
	defer s.updating.Unlock()
	l, err := s.wait(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	change()
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err = l.client.Register(ctx, s.about()); err != nil {
		return fmt.Errorf("cannot report this agent's capabilities to %s: %w", l.addr, err)
	}
	return nil
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// judge looks whether an error of a line says that the session is not known.
func (s *Session) judge(err error) error {
	if fieldOf(err) == fieldSession {
		s.mu.Lock()
		s.incarnation = 0
		s.mu.Unlock()
	}
	return err
}

// index converts a wire index.
func index(m *pb.SetIndex) Index { return Index{m.GetEpoch(), m.GetApplied()} }
