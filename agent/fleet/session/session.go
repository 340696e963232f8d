// Package session maintains an agent's connection to the coordinators. It selects a coordinator, registers,
// receives assignments, sends heartbeats and serves live log records. When the connection fails, it
// reconnects indefinitely.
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

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/join"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Work receives assignments and reports their progress.
type Work interface {
	// Set applies the full set or a delta. It must not block.
	Set(at wire.Index, full bool, assigned []wire.Assignment, removed []ci.AttemptID)
	// Seen returns the highest index applied.
	Seen() wire.Index
	// Progress returns the attempt states to send in a heartbeat.
	Progress() []wire.Progress
	// Fencing sets how long steps with on_disconnect: stop may run without an acknowledged heartbeat, and
	// their grace period after that.
	Fencing(after, grace time.Duration)
	// Acked receives the send time, by Config.Boottime, of an acknowledged heartbeat. The coordinators start
	// their timeout no earlier than that. It must not block.
	Acked(sent time.Duration)
}

// Tailer reads live log records. Tail returns up to limit records starting at from, and waits up to wait for
// the first one. A negative from counts back from the end.
type Tailer interface {
	Tail(ctx context.Context, attempt ci.AttemptID, from int64, limit int, wait time.Duration) (records []logpath.Record, next int64, end bool, err error)
}

// Config configures a Session.
type Config struct {
	Agent   ci.Agent // name, boot id, version, queues, tags, capacity, slots, executors
	Cluster string   // cluster ID
	// Coordinators returns the coordinators to choose from.
	Coordinators func() []Coordinator
	// Found returns a channel that is closed when Coordinators may have changed. If Found is nil, the session
	// polls every second.
	Found func() <-chan struct{}
	// Registered, if set, receives the pool from each new session's registration.
	Registered func(ci.Pool)
	// Again is true if this process has had a session before.
	Again bool
	// Keys returns the revision of the keys in the node credentials. It is nil for an agent without node
	// credentials, whose keys are not renewed.
	Keys func() uint64
	// Store, if set, receives the bucket fingerprint of each coordinator that the agent connects to. It must
	// not block.
	Store func(mark string)
	// TLS returns the configuration for a dial to a coordinator.
	TLS func() *tls.Config
	// Dial, if set, replaces the host's network below TLS. Simulations use it.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	Work Work
	// News signals a change in Progress that should be sent before the next regular heartbeat.
	News <-chan struct{}
	Tail Tailer
	// DiskFree, if set, returns the free fraction of the agent's disk, from 0 to 1.
	DiskFree func() float64
	// Boottime returns the time since the host booted, including time spent suspended.
	Boottime func() time.Duration
	// Refuses, if set, returns why the agent refuses new steps, or "".
	Refuses func() string
	// Orders executes the coordinators' orders, apart from orders.Probe.
	Orders orders.Handlers
	// Instances runs service instances; nil is allowed.
	Instances Instances
	Log       *slog.Logger
}

const (
	defaultHeartbeat = 3 * time.Second
	callTimeout      = 15 * time.Second
	// Steps with on_disconnect: stop survive for a minute without an acknowledged heartbeat. These timeouts
	// leave time to try a third coordinator after a hung one and an unreachable one.
	dialTimeout      = 5 * time.Second
	heartbeatTimeout = 5 * time.Second
	// finalHeartbeatTimeout lets the agent exit within 2 s of a signal.
	finalHeartbeatTimeout = time.Second
	// heartbeatDebounce coalesces a burst of changes into one heartbeat.
	heartbeatDebounce = 50 * time.Millisecond
	// maxMisses is how many heartbeats may fail before another coordinator is tried.
	maxMisses = 3
)

// Session is an agent's session with the coordinators, which spans connections. It is safe for concurrent
// use.
type Session struct {
	cfg Config // mu guards the executors, capabilities and tags of its Agent

	updating sync.Mutex // keeps an older registration from overtaking a newer one

	mu          sync.Mutex
	conn        *connection
	up          chan struct{} // closed while connected; replaced on disconnect
	incarnation uint64        // 0 if the agent must register
	registered  bool          // this process has registered at least once
	unscaled    bool          // the latest registration found the host in no group that scales
	root        string
	heartbeat   time.Duration
	lastAck     time.Duration
	selfFence   time.Duration
	// leaseEnd is when, by Config.Boottime, Work stops the steps that must not outlive the connection.
	leaseEnd time.Duration
	// reconnectWindow is from the latest heartbeat's response; see pause.
	reconnectWindow time.Duration

	rejections certRejections // used only by Run's goroutine
	selector   selector       // used only by Run's goroutine and those it waits for
	failback   failbackTiming
	// instancesSeen is the latest state of instances received; only watchInstances uses it.
	instancesSeen wire.Index
	leaving       atomic.Bool
	stopping      func() bool // see AnnounceStop
	supported     sync.Map    // the addresses of the coordinators that have passed checkRelease
}

// New returns a disconnected session. Call Run to connect it.
func New(cfg Config) *Session {
	cfg.Agent.Instance = id.New()
	return &Session{cfg: cfg, registered: cfg.Again, up: make(chan struct{}), heartbeat: defaultHeartbeat, failback: failbackTiming{}.withDefaults()}
}

// Root returns the S3 URL prefix of the cluster's objects, or "" before the first registration.
func (s *Session) Root() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.root
}

// MayBeScaled reports whether the host belongs to a pool's group that scales. It is true before the first registration.
func (s *Session) MayBeScaled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.unscaled
}

// LastAck returns the send time, by Config.Boottime, of the latest acknowledged heartbeat, or zero if there
// is none.
func (s *Session) LastAck() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastAck
}

// Connected waits until the session has a connection or ctx ends.
func (s *Session) Connected(ctx context.Context) error {
	_, err := s.awaitConnection(ctx)
	return err
}

// Run maintains a connection until ctx ends. The only error it returns is an *End, after which the agent must
// exit.
func (s *Session) Run(ctx context.Context) error {
	wait := newBackoff()
	for ctx.Err() == nil {
		to, ok := s.selector.next(s.cfg.Coordinators(), time.Now())
		if !ok {
			s.pause(ctx, time.Second)
			continue
		}
		began := time.Now()
		err := s.runConnection(ctx, to.Addr)
		if ctx.Err() != nil {
			return nil
		}
		if end := s.fatalError(err); end != nil {
			return end
		}
		if end := s.rejections.observe(err, time.Now()); end != nil {
			return end
		}
		if errors.Is(err, errFailback) {
			s.cfg.Log.Info("moving to a coordinator of this zone", "from", to.Addr)
			continue
		}
		uptime := time.Since(began)
		s.selector.recordLoss(to, uptime, time.Now())
		if uptime > stableAfter {
			wait.Reset()
		}
		s.cfg.Log.Warn("no connection to a coordinator; reconnecting", "coordinator", to.Addr, "error", err)
		s.pause(ctx, wait.Next())
	}
	return nil
}

// awaitDiscovery waits for d, or until the set of coordinators may have changed.
func (s *Session) awaitDiscovery(ctx context.Context, d time.Duration) {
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

// runConnection connects to addr and serves the connection until it fails or ctx ends.
func (s *Session) runConnection(ctx context.Context, addr string) error {
	conn := s.newConnection(addr)
	defer conn.close()
	if err := s.register(ctx, conn); err != nil {
		return err
	}
	conn.tasks = lifecycle.NewTasks(context.WithoutCancel(ctx)) // the group below stops them in order
	conn.calls.start(conn.tasks)
	s.setConnection(conn)
	defer s.setConnection(nil)
	var g lifecycle.Group
	g.Add("tails", conn.runTasks)
	g.Add("heartbeat", func(ctx context.Context) error { return s.runHeartbeats(ctx, conn) })
	g.Add("assignments", func(ctx context.Context) error { return s.receiveAssignments(ctx, conn) })
	g.Add("home", func(ctx context.Context) error { return s.watchFailback(ctx, conn) })
	if s.cfg.Instances != nil {
		g.Add("instances", func(ctx context.Context) error { return s.watchInstances(ctx, conn) })
		g.Add("instance reports", func(ctx context.Context) error { return s.reportInstances(ctx, conn) })
	}
	g.Add("release", func(ctx context.Context) error { return s.watchRelease(ctx, conn) })
	g.Add("fate", conn.watch)
	err := s.resetIfUnknown(g.Run(ctx))
	switch {
	case ctx.Err() == nil:
	case s.leaving.Load():
		s.leave(ctx, conn)
	case s.stopping != nil && s.stopping():
		s.sendFinalHeartbeat(ctx, conn)
	}
	return err
}

// Leave makes Run notify the coordinators on exit that this agent will not return.
func (s *Session) Leave() { s.leaving.Store(true) }

// leave sends the Leave RPC. Heartbeats must have stopped, because one would reopen the session.
func (s *Session) leave(ctx context.Context, conn *connection) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), heartbeatTimeout)
	defer cancel()
	if _, err := conn.client.Leave(ctx, &pb.LeaveRequest{Incarnation: conn.incarnation}); err != nil {
		s.cfg.Log.Warn("cannot notify the coordinators of the shutdown: this agent will be listed as silent", "error", err)
	}
}

// AnnounceStop makes Run notify the coordinators on exit that the agent was stopped deliberately, provided
// that stopping then returns true. Call it before Run.
func (s *Session) AnnounceStop(stopping func() bool) { s.stopping = stopping }

// sendFinalHeartbeat sends the heartbeat that announces the stop.
func (s *Session) sendFinalHeartbeat(ctx context.Context, conn *connection) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalHeartbeatTimeout)
	defer cancel()
	req := s.heartbeatRequest(conn)
	req.Stopping = true
	_, err := conn.client.Heartbeat(ctx, req)
	if err != nil {
		s.cfg.Log.Warn("cannot notify the coordinators of the shutdown: this agent may be listed as silent", "error", err)
	}
}

// setConnection sets the connection that calls use. Nil means disconnected.
func (s *Session) setConnection(conn *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn = conn; conn != nil {
		close(s.up)
	} else {
		s.up = make(chan struct{})
	}
}

// awaitConnection returns the current connection, waiting for one if necessary.
func (s *Session) awaitConnection(ctx context.Context) (*connection, error) {
	for {
		s.mu.Lock()
		conn, up := s.conn, s.up
		s.mu.Unlock()
		if conn != nil {
			return conn, nil
		}
		select {
		case <-up:
		case <-ctx.Done():
			return nil, ci.Errorf(ci.Unavailable, "no coordinator answers: %w", context.Cause(ctx))
		}
	}
}

// register opens a session, unless this process already has a valid one.
func (s *Session) register(ctx context.Context, conn *connection) error {
	s.mu.Lock()
	conn.incarnation = s.incarnation
	s.mu.Unlock()
	if conn.incarnation != 0 {
		return nil
	}
	callCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := s.checkRelease(callCtx, conn)
	if err != nil {
		return fmt.Errorf("cannot register with %s: %w%s", conn.addr, err, certHint(err))
	}
	req := s.registerRequest()
	req.Started = !s.registered // only Run's goroutine accesses the field
	sent := s.cfg.Boottime()
	resp, err := conn.client.Register(callCtx, req)
	if err != nil {
		return fmt.Errorf("cannot register with %s: %w%s", conn.addr, err, certHint(err))
	}
	conn.incarnation = resp.GetIncarnation()
	if s.cfg.Registered != nil {
		s.cfg.Registered(join.PoolFrom(resp.GetPool()))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.registered = true
	s.unscaled = !resp.GetScaled()
	s.incarnation, s.root = resp.GetIncarnation(), resp.GetStore().GetRoot()
	if d := seconds(resp.GetHeartbeatSeconds()); d > 0 {
		s.heartbeat = d
	}
	s.selfFence = seconds(resp.GetSelfFenceSeconds())
	s.leaseEnd = sent + s.selfFence
	s.cfg.Work.Fencing(s.selfFence, seconds(resp.GetFenceGraceSeconds()))
	s.cfg.Work.Acked(sent) // a committed registration counts as a heartbeat
	return nil
}

// registerRequest builds a registration from the agent's current description.
func (s *Session) registerRequest() *pb.RegisterRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	return wire.RegisterRequest(s.cfg.Cluster, &s.cfg.Agent)
}

// Describe replaces the agent's executors, capabilities and tags with those that describe returns once there is a
// connection, and registers again. The session and its attempts are unaffected. describe must not call the session.
func (s *Session) Describe(ctx context.Context, describe func() ci.Agent) error {
	s.updating.Lock()
	defer s.updating.Unlock()
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	described := describe()
	s.cfg.Agent.Executors = described.Executors
	s.cfg.Agent.Capabilities = described.Capabilities
	s.cfg.Agent.Tags = described.Tags
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err = conn.client.Register(ctx, s.registerRequest()); err != nil {
		return fmt.Errorf("cannot report this agent's capabilities to %s: %w", conn.addr, err)
	}
	return nil
}

func (s *Session) capabilities() []ci.Capability {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg.Agent.Capabilities
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// resetIfUnknown forces a new registration if err means that the session is unknown. It returns err.
func (s *Session) resetIfUnknown(err error) error {
	if fieldOf(err) == fieldSession {
		s.mu.Lock()
		s.incarnation = 0
		s.mu.Unlock()
	}
	return err
}

// index converts a wire index.
func index(m *pb.SetIndex) wire.Index {
	return wire.Index{Epoch: m.GetEpoch(), Applied: m.GetApplied()}
}
