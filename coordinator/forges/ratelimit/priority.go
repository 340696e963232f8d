// Package ratelimit keeps Slipway's requests within GitHub's rate limits, and decides which wait when
// the limits are near. Starting runs comes first, then their results, then comments, then progress.
package ratelimit

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// Priority ranks a write to a forge. A larger value waits sooner.
type Priority int

// The priorities of writes.
const (
	// Result is the default, for writes that a merge may depend on, such as a workflow's status.
	Result Priority = iota
	// Comment is for what users expect to read, although no merge depends on it.
	Comment
	// Start is for the comment that announces runs, which their result replaces, and for the statuses of passed steps.
	Start
	// Progress is for details that a later write usually replaces.
	Progress

	// Priorities is the number of priorities.
	Priorities
)

// Usage counts the requests that a forge charged to its rate limit.
type Usage struct{ Requests atomic.Int64 }

// Class says which requests wait first when the limits are near. The zero value waits last.
type Class struct {
	// Writes is the priority of the writes. While a write below Result would have to wait,
	// the reads fail too, because they only prepare it.
	Writes Priority
	// Background, if set, marks work that can wait, and counts its requests. They fail with forge.ErrRateLimited
	// while less than half of the forge's limit remains, which reserves the rest for triggers, statuses and merges.
	Background *Usage
}

type classKey struct{}

// WithClass lowers the class of the requests of ctx to c, and never raises it. The class is in the context
// because it must pass through the forges' client libraries to their HTTP transport.
func WithClass(ctx context.Context, c Class) context.Context {
	outer := ClassOf(ctx)
	c.Writes = max(c.Writes, outer.Writes)
	c.Background = cmp.Or(c.Background, outer.Background)
	return context.WithValue(ctx, classKey{}, c)
}

// ClassOf returns the class of the requests of ctx.
func ClassOf(ctx context.Context) Class {
	c, _ := ctx.Value(classKey{}).(Class)
	return c
}

// writePriority is Writes, but at most Comment for background work.
func (c Class) writePriority() Priority {
	if c.Background != nil {
		return max(Comment, c.Writes)
	}
	return c.Writes
}

// WriteError is a forge.RateLimitError that affects only the writes of one priority and those below it.
type WriteError struct {
	Priority Priority
	Until    time.Time
}

func (e *WriteError) Error() string { return "writes are " + e.Unwrap().Error() }

func (e *WriteError) Unwrap() error { return &forge.RateLimitError{Until: e.Until} }

// OnlyWrites reports whether err is a rate limit during which the forge can still be read.
func OnlyWrites(err error) bool {
	_, ok := errors.AsType[*WriteError](err)
	return ok
}
