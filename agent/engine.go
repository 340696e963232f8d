package agent

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// Steps should not fail because the Docker engine restarts or crashes. While it is unavailable, new steps go
// to other agents. Steps already assigned here wait for up to engineOutageTimeout, or engineHangTimeout if
// the engine hangs. After that they are rejected and rescheduled.
const (
	enginePollInterval = 5 * time.Second
	// engineChangeInterval is how often the agent checks the engine's version and data directories.
	engineChangeInterval = time.Minute
	// enginePingTimeout is how long a busy engine may take to respond.
	enginePingTimeout   = 15 * time.Second
	engineOutageTimeout = 2 * time.Minute
	// engineRestartGrace is how long the engine may be down before an agent that also runs processes
	// withdraws its Docker executor. Otherwise it would attract steps that other agents could run.
	engineRestartGrace = 30 * time.Second
	// engineHangTimeout is how long all requests must time out before waiting steps are rejected. It exceeds
	// engineRestartGrace by enough for the coordinators to learn of the outage, so that no retry returns
	// here.
	engineHangTimeout = engineRestartGrace + 2*enginePollInterval
)

// engineWatch tracks the availability of the Docker engine.
type engineWatch struct {
	ping    func(ctx context.Context) error
	changed func()
	log     *slog.Logger

	mu        sync.Mutex
	downErr   error         // nil while the engine is available
	downSince time.Time     // start of the outage
	recovered chan struct{} // closed on recovery; nil while the engine is available
	hungSince time.Time     // when requests began to time out; zero if the latest did not
}

// run polls the engine until ctx ends.
func (e *engineWatch) run(ctx context.Context) error {
	return lifecycle.Every(ctx, enginePollInterval, func() { e.check(ctx) })
}

// check pings the engine and reports whether it is available. If it is not, the channel is closed when it
// recovers.
func (e *engineWatch) check(ctx context.Context) (recovered <-chan struct{}, ok bool) {
	callCtx, cancel := context.WithTimeout(ctx, enginePingTimeout)
	defer cancel()
	start := time.Now()
	err := e.ping(callCtx)
	// Do not count time during which the host was suspended as part of the outage.
	start = time.Now().Add(-min(time.Since(start), enginePingTimeout))
	timedOut := err != nil && callCtx.Err() != nil
	if timedOut {
		err = fmt.Errorf("%w (no response within %s)", err, enginePingTimeout)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case ctx.Err() != nil:
	case !timedOut:
		e.hungSince = time.Time{}
	case e.hungSince.IsZero():
		e.hungSince = start
	}
	switch {
	case ctx.Err() != nil:
	case err == nil && e.downErr != nil:
		e.log.Info("the Docker engine answers again")
		close(e.recovered)
		e.downErr, e.recovered = nil, nil
		e.changed()
	case err != nil && e.downErr == nil:
		e.log.Error("the Docker engine is unavailable: container steps wait for it", "error", err)
		e.downErr, e.downSince, e.recovered = err, start, make(chan struct{})
		e.changed()
	}
	return e.recovered, e.downErr == nil
}

// refusalReason returns why the agent refuses steps that need the engine, or "".
func (e *engineWatch) refusalReason() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.downErr == nil:
		return ""
	case time.Since(e.downSince) >= engineRestartGrace:
		return unhealthy(e.downErr)
	default:
		return e.downErr.Error()
	}
}

// cause returns why the engine is unavailable, or nil.
func (e *engineWatch) cause() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.downErr
}

// fault returns the cause once steps should stop waiting for the engine, and nil before.
func (e *engineWatch) fault() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	hangs := !e.hungSince.IsZero() && time.Since(e.hungSince) >= engineHangTimeout
	if hangs || time.Since(e.downSince) >= engineOutageTimeout {
		return e.downErr
	}
	return nil
}

// lost reports whether the engine has been unavailable for at least engineRestartGrace.
func (e *engineWatch) lost() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.downErr != nil && time.Since(e.downSince) >= engineRestartGrace
}

// withRetry calls try. If try fails while the engine is unavailable, withRetry waits for the engine and calls
// it again, for up to engineOutageTimeout.
func (e *engineWatch) withRetry(ctx context.Context, logLine func(line string), try func() error) error {
	var timeout <-chan time.Time // starts when the outage is detected
	for {
		err := try()
		if err == nil || ctx.Err() != nil {
			return err
		}
		recovered, ok := e.check(ctx)
		if ok {
			return err
		}
		if timeout == nil {
			timeout = time.After(engineOutageTimeout)
			if logLine != nil {
				logLine("the Docker engine does not answer; waiting for it")
			}
		}
		select {
		case <-recovered:
		case <-timeout:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// dockerRuntime is a Docker runtime that tolerates short engine outages.
type dockerRuntime struct {
	*docker.Runtime
	engine *engineWatch
}

// Prepare prepares a container, waiting for the engine if it is unavailable.
func (c dockerRuntime) Prepare(ctx context.Context, s runtime.Spec) (h runtime.Handle, err error) {
	err = c.engine.withRetry(ctx, s.Say, func() error {
		h, err = c.Runtime.Prepare(ctx, s)
		return err
	})
	return h, err
}

// PullAhead gets a step's images, waiting for the engine if it is unavailable.
func (c dockerRuntime) PullAhead(ctx, keep context.Context, s runtime.Spec) error {
	return c.engine.withRetry(ctx, s.Say, func() error { return c.Runtime.PullAhead(ctx, keep, s) })
}
