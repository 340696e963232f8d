// Package batch combines concurrent calls into one request: a call that is
// alone is sent immediately, and the calls that arrive while it is in flight form the next request.
package batch

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// MaxDelay is how long a batch in flight may delay the next one. Without it, a receiver that
// hangs would block calls that another receiver could answer.
const MaxDelay = 100 * time.Millisecond

var (
	// ErrNotSent means that a call ended before it was sent, so it had no effect.
	ErrNotSent = errors.New("the request was not sent")
	// ErrUnanswered means that a call ended while it was in flight, so its outcome is unknown.
	ErrUnanswered = errors.New("the request was sent, but not answered")
)

// Sender sends calls in their order of arrival, one batch at a time unless one takes longer than
// MaxDelay. Calls that overlap can therefore take effect in any order. Its exported fields must be
// set before the first call.
type Sender[Request, Result any] struct {
	// Tasks runs Send. Its context is the batch's, so a caller that gives up cancels no other call.
	Tasks *lifecycle.Tasks
	// MaxBytes limits a batch. A larger call is sent alone.
	MaxBytes int
	// Send returns one result for each request. It may be called concurrently.
	Send func(ctx context.Context, requests []Request) []Result

	mu      sync.Mutex
	waiting []*call[Request, Result]
	sending bool
}

type call[Request, Result any] struct {
	request Request
	bytes   int
	done    chan Result // closed if the call will never be sent
}

// Do sends a request of the given size and returns its result. It fails with ErrNotSent or
// ErrUnanswered if ctx ends first, and with ErrNotSent if Tasks has stopped.
func (s *Sender[Request, Result]) Do(ctx context.Context, request Request, bytes int) (none Result, err error) {
	c := &call[Request, Result]{request, bytes, make(chan Result, 1)}
	if ctx.Err() != nil || !s.add(c) {
		return none, ErrNotSent
	}
	select {
	case result, sent := <-c.done:
		if !sent {
			return none, ErrNotSent
		}
		return result, nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.waiting, c)
	if i < 0 {
		return none, ErrUnanswered
	}
	s.waiting = slices.Delete(s.waiting, i, i+1)
	return none, ErrNotSent
}

func (s *Sender[Request, Result]) add(c *call[Request, Result]) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.sending {
		s.sending = s.Tasks.Go("send batches", s.drain)
	}
	if s.sending {
		s.waiting = append(s.waiting, c)
	}
	return s.sending
}

func (s *Sender[Request, Result]) drain(ctx context.Context) {
	for calls := s.take(); len(calls) > 0; calls = s.take() {
		requests := make([]Request, len(calls))
		for i, c := range calls {
			requests[i] = c.request
		}
		overdue := time.AfterFunc(MaxDelay, s.drainInNewTask)
		results := s.Send(ctx, requests)
		replaced := !overdue.Stop()
		for i, c := range calls {
			c.done <- results[i]
		}
		if replaced {
			return
		}
	}
}

// drainInNewTask replaces the task whose batch is overdue.
func (s *Sender[Request, Result]) drainInNewTask() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sending = s.Tasks.Go("send batches", s.drain)
	if s.sending {
		return
	}
	for _, c := range s.waiting {
		close(c.done)
	}
	s.waiting = nil
}

// take returns the next batch. After an empty one, the next call starts a new task.
func (s *Sender[Request, Result]) take() []*call[Request, Result] {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for bytes := 0; n < len(s.waiting); n++ {
		if bytes += s.waiting[n].bytes; n > 0 && bytes > s.MaxBytes {
			break
		}
	}
	calls := slices.Clone(s.waiting[:n])
	s.waiting, s.sending = slices.Delete(s.waiting, 0, n), n > 0
	return calls
}
