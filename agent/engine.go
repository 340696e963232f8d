package agent

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/agent/runtime/docker"
	"github.com/slipway-ci/slipway/shared/lifecycle"
)

// An engine that is restarted, or dies, is no fault of the steps that come meanwhile:
//
//	answers ──does not──> away: new steps go elsewhere ──answers──> as before
//	                       └─ those that are here wait for it, at most engineWait, or engineHung
//	                          if it hangs; then they are rejected, and go elsewhere too
const (
	engineLook = 5 * time.Second
	// engineSame is how often it is looked whether the engine is the same.
	engineSame = time.Minute
	// engineSlow is what a busy engine may take to answer.
	engineSlow = 15 * time.Second
	engineWait = 2 * time.Minute
	// engineRest is how long a restart of the engine may take before an agent that has
	// processes, too, offers no containers: else it would draw the steps that others can run.
	engineRest = 30 * time.Second
	// engineHung is how long every request must have timed out before steps leave. It exceeds
	// engineRest by enough for the coordinators to know by then, so that no retry returns here.
	engineHung = engineRest + 2*engineLook
)

// engineWatch knows whether the Docker engine answers.
type engineWatch struct {
	ask     func(ctx context.Context) error
	changed func()
	log     *slog.Logger

	mu   sync.Mutex
	away error         // nil while it answers
	left time.Time     // when it went away
	back chan struct{} // closed when it answers again; nil while it does
	hung time.Time     // since when requests time out; zero if the latest did not
}

// run looks at the engine until ctx ends.
func (e *engineWatch) run(ctx context.Context) error {
	return lifecycle.Every(ctx, engineLook, func() { e.answers(ctx) })
}

// answers asks the engine now; where it does not answer, back closes when it does.
func (e *engineWatch) answers(ctx context.Context) (back <-chan struct{}, ok bool) {
	within, cancel := context.WithTimeout(ctx, engineSlow)
	defer cancel()
	asked := time.Now()
	err := e.ask(within)
	// The host may have been suspended meanwhile, which is no silence of the engine.
	asked = time.Now().Add(-min(time.Since(asked), engineSlow))
	timedOut := err != nil && within.Err() != nil
	if timedOut {
		err = fmt.Errorf("%w (no response within %s)", err, engineSlow)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case ctx.Err() != nil:
	case !timedOut:
		e.hung = time.Time{}
	case e.hung.IsZero():
		e.hung = asked
	}
	switch {
	case ctx.Err() != nil:
	case err == nil && e.away != nil:
		e.log.Info("the Docker engine answers again")
		close(e.back)
		e.away, e.back = nil, nil
		e.changed()
	case err != nil && e.away == nil:
		e.log.Error("the Docker engine is unavailable: container steps wait for it", "error", err)
		e.away, e.left, e.back = err, asked, make(chan struct{})
		e.changed()
	}
	return e.back, e.away == nil
}

// refuses says why no steps that need the engine should come, or "".
func (e *engineWatch) refuses() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.away == nil:
		return ""
	case time.Since(e.left) >= engineRest:
		return unhealthy(e.away)
	default:
		return e.away.Error()
	}
}

// cause returns why the engine is unavailable, or nil.
func (e *engineWatch) cause() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.away
}

// fault returns the cause once steps should stop waiting for the engine, and nil before.
func (e *engineWatch) fault() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	hangs := !e.hung.IsZero() && time.Since(e.hung) >= engineHung
	if hangs || time.Since(e.left) >= engineWait {
		return e.away
	}
	return nil
}

// lost reports whether the engine is away for longer than a restart takes.
func (e *engineWatch) lost() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.away != nil && time.Since(e.left) >= engineRest
}

// through calls try, and again where it failed because the engine was away.
func (e *engineWatch) through(ctx context.Context, say func(line string), try func() error) error {
	var late <-chan time.Time // from when it was found away
	for {
		err := try()
		if err == nil || ctx.Err() != nil {
			return err
		}
		back, ok := e.answers(ctx)
		if ok {
			return err
		}
		if late == nil {
			late = time.After(engineWait)
			if say != nil {
				say("the Docker engine does not answer; waiting for it")
			}
		}
		select {
		case <-back:
		case <-late:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// dockerRuntime is one whose engine may go away for a while.
type dockerRuntime struct {
	*docker.Runtime
	engine *engineWatch
}

// Prepare waits for an engine that is away.
func (c dockerRuntime) Prepare(ctx context.Context, s runtime.Spec) (h runtime.Handle, err error) {
	err = c.engine.through(ctx, s.Say, func() error {
		h, err = c.Runtime.Prepare(ctx, s)
		return err
	})
	return h, err
}
