package gateway

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/ci"
)

// openTimeout limits how long a call waits for an unavailable gateway.
const openTimeout = 30 * time.Second

// closeTimeout is the shorter limit for closing endpoints. A gateway that does not return has none left to
// close.
const closeTimeout = 10 * time.Second

// LinkConfig configures a Link.
type LinkConfig struct {
	Config
	// Command starts a gateway process; --dir and --socket are appended. If it is nil, the gateway runs in
	// this process and exits with it.
	Command []string
	// OnHint is called at least once for each report that a step uploads. It must return quickly.
	OnHint func(Hint)
}

// Link is an agent's connection to one gateway.
//
// While down, the link adopts a running gateway or starts one, configures it, closes unknown attempts and
// reopens those it holds. While up, it long-polls for hints. The poll doubles as a liveness check: when it
// fails, the link is down again.
//
// When run returns, it stops the gateway unless attempts remain. A former gateway is one from another build.
// It gets no new attempts, and its link ends with its last attempt.
type Link struct {
	cfg    LinkConfig
	layout layout
	socket string
	former bool

	child        *process      // started by this process and not yet reaped
	server       *Server       // set for an in-process gateway
	helloTimeout time.Duration // limits one Hello call
	missedHellos int           // consecutive Hello timeouts

	mu      sync.Mutex
	setup   Setup
	held    map[ci.AttemptID]*Attempt // a nil entry is from an earlier agent and not yet reopened
	sockets map[ci.AttemptID]int      // borrowed Docker listener descriptors
	addrs   map[string]string         // S3 endpoint addresses by executor
	conn    *connection               // nil while down
	up      chan struct{}             // closed while up
	closing int                       // close calls in progress
	lastErr error                     // from the latest connection attempt
}

// connection represents one period during which the link is up.
type connection struct {
	Control
	ctx    context.Context // canceled when the connection is abandoned
	cancel context.CancelFunc
	done   chan struct{} // closed when the link is down again
}

// newLink returns a disconnected link to the gateway with the given layout.
func newLink(cfg LinkConfig, f layout) *Link {
	return &Link{
		cfg: cfg, layout: f, socket: f.socket(), helloTimeout: callTimeout,
		held: map[ci.AttemptID]*Attempt{}, sockets: map[ci.AttemptID]int{}, up: make(chan struct{}),
	}
}

func (l *Link) launch() error {
	if l.cfg.Command == nil || isListening(l.socket) {
		return nil
	}
	var err error
	l.child, err = launch(l.cfg.Command, l.cfg.Dir, l.socket)
	return err
}

func (l *Link) hold(setup Setup, attempts []ci.AttemptID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.setup = setup
	for _, id := range attempts {
		l.held[id] = nil
	}
}

func (l *Link) holds(attempt ci.AttemptID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, ok := l.held[attempt]
	return ok
}

// run keeps the link up until ctx ends or the link is drained.
func (l *Link) run(ctx context.Context) error {
	pause := startPoll
	for ctx.Err() == nil {
		control, opened, err := l.connect(ctx)
		if err == nil {
			pause = startPoll
			l.serve(ctx, control, opened)
			if l.drained() {
				break
			}
			continue
		}
		if ctx.Err() != nil {
			break
		}
		l.mu.Lock()
		l.lastErr = err
		l.mu.Unlock()
		l.cfg.Log.Error("the step gateway does not start; retrying", "error", err)
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
		}
		pause = min(4*pause, 5*time.Second)
	}
	return l.shutdown(ctx)
}

// drained reports whether this is a former gateway with no attempts left.
func (l *Link) drained() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.former && len(l.held) == 0 && l.closing == 0
}

// serve marks the link as up and forwards hints until the gateway fails or is drained.
func (l *Link) serve(ctx context.Context, control Control, opened []ci.AttemptID) {
	connCtx, cancel := context.WithCancel(ctx)
	c := &connection{Control: control, ctx: connCtx, cancel: cancel, done: make(chan struct{})}
	defer close(c.done)
	defer cancel()
	l.mu.Lock()
	l.conn, l.lastErr = c, nil
	close(l.up)
	var gone []ci.AttemptID // closed while the link was not up yet
	for _, id := range opened {
		if _, ok := l.held[id]; !ok {
			gone = append(gone, id)
		}
	}
	l.mu.Unlock()
	for _, id := range gone {
		if err := control.Close(connCtx, id); err != nil {
			l.cfg.Log.Warn("cannot close a step's endpoints", "attempt", id, "error", err)
		}
	}
	if l.drained() {
		cancel()
	}
	err := l.forwardHints(c)
	if connCtx.Err() == nil {
		l.cfg.Log.Warn("the step gateway exited: requests in flight are lost, and step endpoints are reopened", "error", err)
	}
	l.mu.Lock()
	l.conn, l.up = nil, make(chan struct{})
	l.mu.Unlock()
	if client, ok := control.(*Client); ok {
		client.Disconnect()
	}
}

// forwardHints passes hints to OnHint until a poll fails.
func (l *Link) forwardHints(c *connection) error {
	for mark := (Mark{}); ; {
		found, err := c.Hints(c.ctx, mark)
		if err != nil {
			return err
		}
		mark = found.Mark
		for _, h := range found.New {
			l.cfg.OnHint(h)
		}
	}
}

// shutdown releases the link's resources. It stops a gateway process only if it has no attempts.
func (l *Link) shutdown(ctx context.Context) error {
	if l.server != nil {
		return l.server.Shutdown()
	}
	l.mu.Lock()
	for id := range l.sockets {
		l.closeBorrowed(id)
	}
	idle := len(l.held) == 0
	l.mu.Unlock()
	if !idle || l.cfg.Command == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), exitTimeout)
	defer cancel()
	return l.stop(ctx, NewClient(l.socket))
}

// stop stops an idle gateway, waits for it to exit and removes its files.
func (l *Link) stop(ctx context.Context, c *Client) error {
	defer c.Disconnect()
	if err := c.Stop(ctx); err != nil && !errors.Is(err, errNoResponse) {
		return err
	}
	err := pollUntil(ctx, exitTimeout, func() bool { return !isListening(l.socket) })
	if err != nil {
		return ci.Errorf(ci.Unavailable, "cannot stop the step gateway: it is still running after %s", exitTimeout)
	}
	// The gateway releases its lock last.
	lock, err := dirlock.Take(l.layout.lockPath())
	if err != nil {
		return ci.Errorf(ci.Unavailable, "cannot wait for the step gateway to exit: %w", err)
	}
	l.child.awaitExit(ctx)
	l.layout.removeHome() // it may have crashed
	return lock.Delete()
}

// withGateway calls the gateway. If the connection fails, it retries after reconnection, for up to
// openTimeout.
func withGateway[T any](ctx context.Context, l *Link, call func(c Control) (T, error)) (out T, err error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	for {
		l.mu.Lock()
		c, wait, failed := l.conn, l.up, l.lastErr
		l.mu.Unlock()
		if c != nil {
			out, err = call(c.Control)
			if !errors.Is(err, errNoResponse) {
				return out, err
			}
			failed, wait = err, c.done
			if !errors.Is(ctx.Err(), context.Canceled) { // cancellation by the caller is not a gateway failure
				c.cancel()
			}
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return out, ci.Errorf(ci.Unavailable, "step gateway is unavailable: %w", errors.Join(context.Cause(ctx), failed))
		}
	}
}

func (l *Link) open(ctx context.Context, a Attempt) (Opened, error) {
	l.mu.Lock()
	l.held[a.ID()] = &a
	l.mu.Unlock()
	return withGateway(ctx, l, func(c Control) (Opened, error) {
		o, err := c.Open(ctx, a)
		if err == nil && a.Docker != nil {
			err = l.borrow(ctx, c, a.ID())
		}
		return o, err
	})
}

// borrow keeps a descriptor of an attempt's Docker listener, so that the socket outlives the gateway.
func (l *Link) borrow(ctx context.Context, c Control, attempt ci.AttemptID) error {
	client, ok := c.(*Client)
	l.mu.Lock()
	_, has := l.sockets[attempt]
	l.mu.Unlock()
	if !ok || has {
		return nil
	}
	fd, err := client.Borrow(ctx, attempt)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held[attempt] == nil || l.sockets[attempt] != 0 {
		return unix.Close(fd)
	}
	l.sockets[attempt] = fd
	return nil
}

// closeBorrowed closes an attempt's borrowed descriptor. The caller holds mu.
func (l *Link) closeBorrowed(attempt ci.AttemptID) {
	if fd, ok := l.sockets[attempt]; ok {
		_ = unix.Close(fd)
		delete(l.sockets, attempt)
	}
}

func (l *Link) puts(ctx context.Context, attempt ci.AttemptID) (map[string][]byte, error) {
	return withGateway(ctx, l, func(c Control) (map[string][]byte, error) { return c.Puts(ctx, attempt) })
}

func (l *Link) engineLost(ctx context.Context, attempt ci.AttemptID) (bool, error) {
	return withGateway(ctx, l, func(c Control) (bool, error) { return c.EngineLost(ctx, attempt) })
}

func (l *Link) images(ctx context.Context) (map[ci.AttemptID]dockerproxy.Images, error) {
	if l.drained() {
		return nil, nil // the gateway has exited or is about to
	}
	ctx, cancel := context.WithTimeout(ctx, closeTimeout) // callers can proceed without the result
	defer cancel()
	return withGateway(ctx, l, func(c Control) (map[ci.AttemptID]dockerproxy.Images, error) { return c.Images(ctx) })
}

// liveImages is like images, but fails immediately while the link is down. Disk cleanup uses it.
func (l *Link) liveImages(ctx context.Context) (map[ci.AttemptID]dockerproxy.Images, error) {
	l.mu.Lock()
	down, failed := l.conn == nil, l.lastErr
	l.mu.Unlock()
	if down && !l.drained() {
		return nil, errors.Join(ci.Errorf(ci.Unavailable, "step gateway is unavailable"), failed)
	}
	return l.images(ctx)
}

func (l *Link) close(ctx context.Context, attempt ci.AttemptID) error {
	l.mu.Lock()
	delete(l.held, attempt)
	l.closeBorrowed(attempt)
	l.closing++
	l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	_, err := withGateway(ctx, l, func(c Control) (struct{}, error) { return struct{}{}, c.Close(ctx, attempt) })
	l.mu.Lock()
	l.closing--
	up := l.conn
	l.mu.Unlock()
	if up != nil && l.drained() {
		up.cancel()
	}
	return err
}
