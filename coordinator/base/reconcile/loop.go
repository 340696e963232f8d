// Package reconcile runs the leader's loops. A loop adds the keys that a change concerns to
// its Queue, and the queue calls the loop's Reconcile function for each of them.
//
//   - A key is never reconciled concurrently with itself.
//   - A key that is added while it waits runs once. One that is added while it runs, runs again.
//   - Keys start in the order in which they became ready, on a bounded number of workers.
//   - After an error or a panic, a key is retried with exponential backoff until it succeeds.
//
// A queue lasts for one term and stores nothing: the next leader finds the work in the state.
package reconcile

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"runtime/debug"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ManyWorkers suits a loop whose keys wait for forges: a slow forge must not occupy all workers.
// An idle worker costs nothing.
const ManyWorkers = 4096

// Config describes a loop.
type Config[K comparable] struct {
	// Name labels the loop's metrics and log records.
	Name string
	// Warning is the log message for a failed reconcile.
	Warning string
	// Log defaults to the logger of the Monitor.
	Log *slog.Logger
	// Workers bounds the concurrent reconciles. The default is 1.
	Workers int
	// The delay after a failure doubles from MinBackoff to MaxBackoff, and varies by a fifth
	// in either direction. The defaults are 250 ms and one minute.
	MinBackoff, MaxBackoff time.Duration

	// Enqueue is called after each receive from Changed, and Sweep once in each SweepEvery.
	// They add keys, must not block, and are never called concurrently. Both are optional.
	Changed    <-chan struct{}
	Enqueue    func()
	SweepEvery time.Duration
	Sweep      func()

	// Reconcile does the work that the current state requires for a key. It must be
	// idempotent, because a key can run again when nothing is left to do.
	Reconcile func(context.Context, K) (Result, error)
}

// Result says when a key runs again without being added. It replaces the key's previous
// result. With an error, the key runs at that time or after its backoff, whichever is first.
type Result struct {
	again bool
	delay time.Duration
}

// Done leaves a key idle until it is added again.
var Done Result

// After runs a key again after a delay. Without a delay, it goes to the end of the queue.
func After(delay time.Duration) Result { return Result{again: true, delay: delay} }

// Run reconciles keys until ctx ends. It then drops the waiting keys, cancels the running
// reconciles and waits for them. A queue runs once.
func (q *Queue[K]) Run(ctx context.Context, monitor *Monitor) (err error) {
	defer monitor.track(q.cfg.Name, q.depth)()
	tasks := lifecycle.NewTasks(ctx)
	defer func() {
		q.stop()
		err = tasks.Stop()
	}()
	var sweep <-chan time.Time
	if q.cfg.Sweep != nil {
		ticker := time.NewTicker(q.cfg.SweepEvery)
		defer ticker.Stop()
		sweep = ticker.C
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-q.cfg.Changed:
			q.cfg.Enqueue()
		case <-sweep:
			q.cfg.Sweep()
		case <-q.wake:
			for _, key := range q.take() {
				tasks.Go(q.cfg.Name, func(ctx context.Context) { q.work(ctx, monitor, key) })
			}
		}
	}
}

var errGoexit = errors.New("the reconcile called runtime.Goexit")

// work reconciles a key and releases it, however the reconcile ends.
func (q *Queue[K]) work(ctx context.Context, monitor *Monitor, key K) {
	started, result, err := time.Now(), Done, errGoexit
	defer func() {
		log, outcome := cmp.Or(q.cfg.Log, monitor.log), outcomeOf(err)
		switch value := recover(); {
		case value != nil:
			outcome = outcomePanic
			log.ErrorContext(ctx, "a reconcile panicked; retrying",
				"loop", q.cfg.Name, "key", key, "panic", value, "stack", string(debug.Stack()))
		case err == nil:
		case ctx.Err() != nil:
			return // the end of the term is not a failure
		case outcome == outcomeConflict:
			log.DebugContext(ctx, q.cfg.Warning, "loop", q.cfg.Name, "key", key, "error", err)
		default:
			log.WarnContext(ctx, q.cfg.Warning, "loop", q.cfg.Name, "key", key, "error", err)
		}
		monitor.observe(q.cfg.Name, outcome, time.Since(started))
		q.release(key, result, outcome != outcomeOK)
	}()
	result, err = q.cfg.Reconcile(ctx, key)
}

func outcomeOf(err error) string {
	switch {
	case err == nil:
		return outcomeOK
	case ci.KindOf(err) == ci.Conflict: // the state has changed since the loop read it
		return outcomeConflict
	case Temporary(err):
		return outcomeTemporary
	}
	return outcomeError
}
