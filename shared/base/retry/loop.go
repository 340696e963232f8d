package retry

import (
	"context"
	"errors"
	"time"
)

// Loop repeats an operation that can fail temporarily.
type Loop struct {
	Backoff Backoff
	// Limit is the time after which no further try starts. Zero means no limit.
	Limit time.Duration
	// Notify, if set, receives each error that will be retried.
	Notify func(error)
}

// Do calls try until it succeeds, returns a Permanent error or reaches the limit, and returns its last
// error. It returns the context's cause if ctx ends first. It always calls try at least once.
func (l Loop) Do(ctx context.Context, try func() error) error {
	began := time.Now()
	for {
		err := try()
		if err == nil {
			return nil
		}
		if permanent, ok := errors.AsType[permanentError](err); ok {
			return permanent.error
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		delay := l.Backoff.Next()
		if l.Limit > 0 && time.Since(began)+delay > l.Limit {
			return err
		}
		if l.Notify != nil {
			l.Notify(err)
		}
		if !Pause(ctx, delay) {
			return context.Cause(ctx)
		}
	}
}

// Permanent marks a non-nil error that Loop.Do must return without another try.
func Permanent(err error) error { return permanentError{err} }

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }
