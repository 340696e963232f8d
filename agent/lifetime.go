package agent

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/notice"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Life sets the limits after which an agent exits by itself. A zero field means no limit.
//
// At a limit, the agent refuses new steps and exits once the running ones have finished. If only the Idle
// limit was reached and a step arrives before the refusal takes effect, the agent resumes normal operation.
type Life struct {
	Idle   time.Duration // time without steps or service instances
	Uptime time.Duration // time since startup; running steps may finish
	Steps  int           // attempts accepted, including those adopted from an earlier process
}

const (
	lifetimePollInterval = 500 * time.Millisecond
	// drainAckTimeout limits the wait for a coordinator to acknowledge that the agent refuses new steps.
	drainAckTimeout = 10 * time.Second
	// terminationMargin is the time reserved for reports and log uploads before the host is terminated.
	terminationMargin = 30 * time.Second
)

// exitReason describes the limit that has been reached, or returns "".
func (l Life) exitReason(up, idle time.Duration, steps int) string {
	switch {
	case l.Steps > 0 && steps >= l.Steps:
		return fmt.Sprintf("it has run its %d steps, the limit of max_steps", l.Steps)
	case l.Uptime > 0 && up >= l.Uptime:
		return "it has run for " + l.Uptime.String() + ", the limit of max_uptime"
	case l.Idle > 0 && idle >= l.Idle:
		return "nothing has run for " + l.Idle.String() + ", the limit of exit_when_idle"
	default:
		return ""
	}
}

// enforceLifetime stops the agent when it reaches a limit in Config.Life or receives a termination notice.
func (a *agent) enforceLifetime(ctx context.Context, quit func()) error {
	lastBusy := time.Now()
	var poll <-chan time.Time // nil without limits
	if a.cfg.Life != (Life{}) {
		tick := time.NewTicker(lifetimePollInterval)
		defer tick.Stop()
		poll = tick.C
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case n := <-a.notices:
			a.evacuate(ctx, n)
			a.session.Leave()
			quit()
			return nil
		case <-poll:
		}
		if len(a.sup.Attempts())+a.instances.Len() > 0 {
			lastBusy = time.Now()
		}
		reason := a.cfg.Life.exitReason(time.Since(a.previous.startedAt), time.Since(lastBusy), a.sup.Taken())
		if reason == "" {
			continue
		}
		a.announceDrain(ctx, reason)
		if a.cfg.Life.exitReason(time.Since(a.previous.startedAt), 0, a.sup.Taken()) == "" && len(a.sup.Attempts()) > 0 {
			a.drainReason.Store(nil) // a step was already in flight, so the agent is not idle
			a.sup.Nudge()
			continue
		}
		a.sup.CloseDoor()
		if a.awaitIdle(ctx); ctx.Err() == nil {
			a.transfers.beforeExit(ctx)
			a.cfg.Log.Info("the agent is exiting", "reason", reason)
			a.session.Leave()
			quit()
		}
		return nil
	}
}

// announceDrain reports that the agent refuses new steps. It waits up to drainAckTimeout for a coordinator to
// acknowledge that.
func (a *agent) announceDrain(ctx context.Context, reason string) {
	reason = ci.EndingPrefix + reason
	a.drainReason.Store(&reason)
	since := a.session.LastAck()
	a.sup.Nudge()
	tick := time.NewTicker(lifetimePollInterval / 10)
	defer tick.Stop()
	timeout := time.After(drainAckTimeout)
	// Wait for two acknowledgements, because the first may be for a heartbeat built before the change.
	for acks := 0; acks < 2; {
		select {
		case <-ctx.Done():
			return
		case <-timeout:
			return
		case <-tick.C:
		}
		if now := a.session.LastAck(); now != since {
			since = now
			acks++
			a.sup.Nudge()
		}
	}
}

// evacuate drains the steps and moves the services off a host that will be terminated.
func (a *agent) evacuate(ctx context.Context, n notice.Notice) {
	a.cfg.Log.Warn("this host will be terminated: the agent accepts no more steps, moves its services and then exits", "reason", n.Why, "at", n.At)
	var stepsEnded atomic.Bool
	var evacuation sync.WaitGroup
	defer evacuation.Wait()
	evacuation.Go(func() {
		left := a.instances.Evacuate(ctx, stepsEnded.Load)
		if left.Instances > 0 {
			a.cfg.Log.Error("instances could not be moved off this host; see `slipway service ls`", "instances", left.Instances)
		}
		if left.Volumes > 0 {
			a.cfg.Log.Error("volumes could not be moved off this host; see `slipway volume backups`, and use `slipway volume restore`",
				"volumes", left.Volumes, "without_last_backup", left.Unsaved)
		}
	})
	a.announceDrain(ctx, n.Why)
	a.sup.CloseDoor()
	evacuation.Go(func() { a.transfers.settle(ctx, true) }) // running steps may take until the termination
	a.awaitIdle(ctx)
	stepsEnded.Store(true)
	a.transfers.beforeExit(ctx)
}

// awaitIdle waits until no step is running. Steps still running shortly before the host's termination are
// canceled with agent_shutdown, which by default retries them elsewhere.
func (a *agent) awaitIdle(ctx context.Context) {
	wait, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(a.hostCtx, stop)()
	if a.sup.Idle(wait) == nil || ctx.Err() != nil {
		return
	}
	a.cfg.Log.Warn("canceling the steps that are still running")
	a.sup.CancelAll(ci.ReasonAgentShutdown)
	last, done := context.WithTimeout(ctx, stopTimeout)
	defer done()
	if err := a.sup.Idle(last); err != nil {
		a.cfg.Log.Warn("some steps are still running after the agent stopped", "error", err)
	}
}

// watchNotices waits for a termination notice, and cancels a.hostCtx terminationMargin before the termination
// time.
func (a *agent) watchNotices(ctx context.Context) error {
	cfg := a.cfg.Notice
	cfg.Log = a.cfg.Log
	// The replacement of a scaled host would often get the same recommendation.
	cfg.IgnoresRebalance = a.session.MayBeScaled
	n, ok := notice.Await(ctx, cfg)
	if ok {
		a.instances.SetDeadline(n.At)
		a.notices <- n // buffered, and sent only once
	}
	if ok && n.At.IsZero() {
		if n, ok = notice.AwaitTime(ctx, cfg); ok {
			a.cfg.Log.Warn("the termination time of this host is now known", "reason", n.Why, "at", n.At)
			a.instances.SetDeadline(n.At)
		}
	}
	if !ok {
		return nil
	}
	if retry.Pause(ctx, time.Until(n.At.Add(-terminationMargin))) {
		a.cancelHost()
	}
	return nil
}

// refusalReason returns why the agent refuses new steps, or "".
func (a *agent) refusalReason() string {
	if reason := a.drainReason.Load(); reason != nil {
		return *reason
	}
	return cmp.Or(a.health.refusalReason(), a.runtimes.refusalReason(), a.disk.Refuses())
}
