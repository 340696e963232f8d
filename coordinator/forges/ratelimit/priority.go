// Package ratelimit keeps Slipway's requests within GitHub's rate limits, and decides which wait when
// the limits are near. Starting runs comes first, then their results, then comments, then progress.
package ratelimit

import (
	"context"
	"errors"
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

type priorityKey struct{}

// WithPriority lowers the priority of the writes of ctx to p. While such a write would have to wait,
// the reads of ctx fail too, because they only prepare it.
func WithPriority(ctx context.Context, p Priority) context.Context {
	return context.WithValue(ctx, priorityKey{}, max(p, priorityOf(ctx)))
}

func priorityOf(ctx context.Context) Priority {
	p, _ := ctx.Value(priorityKey{}).(Priority)
	return p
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
