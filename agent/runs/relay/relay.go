// Package relay holds an agent's sessions for logs, commands and forwarded ports. A session keeps its output until
// the reader acknowledges it, so a request can be repeated, also through another coordinator.
package relay

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/fairshare"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	maxSessions = 512
	// sessionIdle is how long a session lasts without a request.
	sessionIdle = time.Minute
	// maxQueued is how many unacknowledged bytes a session holds before its source must wait.
	maxQueued = 1 << 20
)

// Table holds sessions. The zero value is empty.
type Table struct {
	mu       sync.Mutex
	sessions map[string]*Session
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

// Session is the input and output of one command or query.
type Session struct {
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

// Serve reads from, writes to or closes an open session.
func (t *Table) Serve(ctx context.Context, req *service.ConsoleRequest) (*service.ConsoleResponse, error) {
	t.mu.Lock()
	s := t.sessions[req.Session]
	t.mu.Unlock()
	if s == nil || !s.belongsTo(req) {
		return nil, ci.FieldErrorf(ci.NotFound, "session", "the session has ended: it was idle, or the agent has restarted")
	}
	s.idle.Reset(sessionIdle)
	switch {
	case req.Read != nil:
		return s.read(ctx, req.Read)
	case req.Write != nil:
		return s.input.write(ctx, req.Write)
	default:
		s.close()
		return &service.ConsoleResponse{}, nil
	}
}

func (s *Session) belongsTo(req *service.ConsoleRequest) bool {
	return s.key == req.Key && s.tenant == req.Tenant && s.caller == req.Caller
}

// Open returns the request's session. It is not fresh if the request is a repetition.
func (t *Table) Open(req *service.ConsoleRequest) (s *Session, fresh bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s = t.sessions[req.Session]; s != nil && s.belongsTo(req) {
		return s, false, nil
	}
	if s != nil {
		return nil, false, ci.Errorf(ci.Conflict, "the session ID is in use")
	}
	held := 0
	for _, other := range t.sessions {
		if other.tenant == req.Tenant {
			held++
		}
	}
	if !fairshare.Allows(held, len(t.sessions), maxSessions) {
		return nil, false, ci.Errorf(ci.Exhausted,
			"tenant %s has %d open log, exec, forward and shell sessions on this host, which is its limit; close some", req.Tenant, held)
	}
	s = &Session{id: req.Session, key: req.Key, tenant: req.Tenant, caller: req.Caller, closed: make(chan struct{}), changed: make(chan struct{})}
	s.close = sync.OnceFunc(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.sessions, s.id)
		close(s.closed)
	})
	s.idle = time.AfterFunc(sessionIdle, s.close)
	if t.sessions == nil {
		t.sessions = map[string]*Session{}
	}
	t.sessions[s.id] = s
	return s, true, nil
}

// Run starts the source of a session's output. Its context ends with the session.
func (s *Session) Run(tasks *lifecycle.Tasks, source func(context.Context) error) error {
	started := tasks.Go("console session", func(ctx context.Context) {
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

func (s *Session) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	close(s.changed)
	s.changed = make(chan struct{})
}

// await returns once ready, which is called under mu, reports true.
func (s *Session) await(ctx context.Context, ready func() bool) error {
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

func (s *Session) push(ctx context.Context, i item) error {
	if err := s.await(ctx, func() bool { return s.queued < maxQueued }); err != nil {
		return err
	}
	s.update(func() { s.queue, s.queued = append(s.queue, i), s.queued+i.size() })
	return nil
}

// read drops what precedes the cursor and returns what follows it.
func (s *Session) read(ctx context.Context, r *service.ConsoleRead) (res *service.ConsoleResponse, err error) {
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
	_ = s.await(ctx, func() bool { return len(s.queue) > 0 || s.ended || s.exitCode != nil }) // an empty response is valid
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

// Close ends the session.
func (s *Session) Close() { s.close() }

// Closed is closed when the session has ended.
func (s *Session) Closed() <-chan struct{} { return s.closed }

// Exit sets the exit code, after the last output.
func (s *Session) Exit(code int) { s.update(func() { s.exitCode = &code }) }

// PushLine queues a log line. It waits while the queue is full.
func (s *Session) PushLine(ctx context.Context, line *service.LogLine) error {
	return s.push(ctx, item{line: line})
}

// Output returns a stream of the command. A write waits while the queue is full.
func (s *Session) Output(ctx context.Context, stderr bool) io.Writer {
	return writerFunc(func(data []byte) (int, error) {
		if len(data) == 0 {
			return 0, nil
		}
		return len(data), s.push(ctx, item{output: service.ExecOutput{Data: bytes.Clone(data), Stderr: stderr}})
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
