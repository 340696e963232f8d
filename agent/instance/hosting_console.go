package instance

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/internal/fleet/fairshare"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	maxSessions = 512
	// sessionIdle is how long a session lasts without a request.
	sessionIdle = time.Minute
	// maxQueued is how many unacknowledged bytes a session holds before its source must wait.
	maxQueued = 1 << 20
)

// console serves logs and exec. A session holds output until the reader acknowledges it,
// so a request can be repeated, also through another coordinator.
type console struct {
	m *Manager

	mu       sync.Mutex
	sessions map[string]*session
}

// item is a log line or a piece of a command's output.
type item struct {
	line   *service.LogLine
	output service.ExecOutput
}

func (i item) size() int {
	if i.line != nil {
		return i.line.Size()
	}
	return len(i.output.Data) + 32
}

type session struct {
	id     string
	key    service.Key
	tenant ci.TenantID
	caller string
	idle   *time.Timer
	closed chan struct{}
	close  func()
	input  input

	mu       sync.Mutex
	changed  chan struct{} // closed and replaced on each change
	first    uint64        // the cursor of queue[0]
	queue    []item
	queued   int
	ended    bool
	err      error
	exitCode *int
}

// Console answers a request about logs or a command.
func (m *Manager) Console(ctx context.Context, req *service.ConsoleRequest) (*service.ConsoleResponse, error) {
	if err := m.awaitReady(ctx); err != nil {
		return nil, err
	}
	c := m.console
	switch {
	case req.Logs != nil && req.Logs.Access:
		return c.accessLog(req)
	case req.Logs != nil:
		return c.logs(ctx, req)
	case req.Forward != nil:
		return &service.ConsoleResponse{}, c.forward(ctx, req)
	case req.Exec != nil:
		return &service.ConsoleResponse{}, c.exec(ctx, req)
	}
	c.mu.Lock()
	s := c.sessions[req.Session]
	c.mu.Unlock()
	if s == nil || !s.belongsTo(req) {
		return nil, ci.FieldErrorf(ci.NotFound, "session", "the session has ended: it was idle, or the agent has restarted")
	}
	s.idle.Reset(sessionIdle)
	switch {
	case req.Read != nil:
		return s.read(ctx, req.Read)
	case req.Write != nil:
		return s.input.write(ctx, c.m.engine, req.Write)
	default:
		s.close()
		return &service.ConsoleResponse{}, nil
	}
}

func (s *session) belongsTo(req *service.ConsoleRequest) bool {
	return s.key == req.Key && s.tenant == req.Tenant && s.caller == req.Caller
}

// open returns the request's session. It is not fresh if the request is a repetition.
func (c *console) open(req *service.ConsoleRequest) (s *session, fresh bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s = c.sessions[req.Session]; s != nil && s.belongsTo(req) {
		return s, false, nil
	}
	if s != nil {
		return nil, false, ci.Errorf(ci.Conflict, "the session ID is in use")
	}
	held := 0
	for _, other := range c.sessions {
		if other.tenant == req.Tenant {
			held++
		}
	}
	if !fairshare.Allows(held, len(c.sessions), maxSessions) {
		return nil, false, ci.Errorf(ci.Exhausted,
			"tenant %s has %d open log, exec and forward sessions on this host, which is its limit; close some", req.Tenant, held)
	}
	s = &session{id: req.Session, key: req.Key, tenant: req.Tenant, caller: req.Caller, closed: make(chan struct{}), changed: make(chan struct{})}
	s.close = sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.sessions, s.id)
		close(s.closed)
	})
	s.idle = time.AfterFunc(sessionIdle, s.close)
	c.sessions[s.id] = s
	return s, true, nil
}

// run starts the source of a session's output. Its context ends with the session.
func (c *console) run(s *session, source func(context.Context) error) error {
	started := c.m.tasks.Go("console session", func(ctx context.Context) {
		ctx, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() {
			select {
			case <-s.closed:
				cancel()
			case <-ctx.Done():
			}
		})
		err := source(ctx)
		s.update(func() { s.ended, s.err = true, err })
	})
	if !started {
		s.close()
		return ci.Errorf(ci.Unavailable, "the agent is stopping")
	}
	return nil
}

func (s *session) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	close(s.changed)
	s.changed = make(chan struct{})
}

// await returns once ready, which is called under mu, reports true.
func (s *session) await(ctx context.Context, ready func() bool) error {
	for {
		s.mu.Lock()
		ok, changed := ready(), s.changed
		s.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (s *session) push(ctx context.Context, i item) error {
	if err := s.await(ctx, func() bool { return s.queued < maxQueued }); err != nil {
		return err
	}
	s.update(func() { s.queue, s.queued = append(s.queue, i), s.queued+i.size() })
	return nil
}

// read drops what precedes the cursor and returns what follows it.
func (s *session) read(ctx context.Context, r *service.ConsoleRead) (res *service.ConsoleResponse, err error) {
	s.update(func() {
		if r.Cursor < s.first || r.Cursor-s.first > uint64(len(s.queue)) {
			err = ci.FieldErrorf(ci.Invalid, "cursor", "cursor %d is not the one of the last response", r.Cursor)
			return
		}
		n := int(r.Cursor - s.first)
		for _, i := range s.queue[:n] {
			s.queued -= i.size()
		}
		s.queue, s.first = slices.Delete(s.queue, 0, n), r.Cursor
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.Wait)
	defer cancel()
	_ = s.await(ctx, func() bool { return len(s.queue) > 0 || s.ended }) // an empty response is valid
	s.mu.Lock()
	defer s.mu.Unlock()
	res = &service.ConsoleResponse{Cursor: s.first + uint64(len(s.queue)), ExitCode: s.exitCode}
	for _, i := range s.queue {
		if i.line != nil {
			res.Lines = append(res.Lines, *i.line)
		} else {
			res.Output = append(res.Output, i.output)
		}
	}
	if s.ended && len(s.queue) == 0 && s.exitCode == nil {
		return nil, ci.Errorf(ci.Conflict, "the session has ended: %v", s.err)
	}
	return res, nil
}
