package agent

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/notice"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Life says when an agent ends by itself; a zero field is never.
//
//	lives ──its time is over──> refuses new steps ──nothing runs──> ends
//	  ^                               │
//	  └───idle, but a step has come───┘
type Life struct {
	Idle   time.Duration // nothing has run for so long
	Uptime time.Duration // since the start; what runs then runs on
	Steps  int           // attempts taken, those of an earlier process that it took up included
}

const (
	lifeLook = 500 * time.Millisecond
	// tellWithin is how long a coordinator may take to hear that no more steps are taken.
	tellWithin = 10 * time.Second
	// lastMoment is what is left for reports and logs when the host is taken away.
	lastMoment = 30 * time.Second
)

// over returns why an agent is to end, or "".
func (l Life) over(up, idle time.Duration, steps int) string {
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

// live ends the agent when its life is over, or its host is about to be taken away.
func (a *agent) live(ctx context.Context, quit func()) error {
	busy := time.Now()
	var look <-chan time.Time // most agents live on, and have nothing to look at
	if a.cfg.Life != (Life{}) {
		tick := time.NewTicker(lifeLook)
		defer tick.Stop()
		look = tick.C
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case n := <-a.notices:
			a.leave(ctx, n)
			a.session.Leave()
			quit()
			return nil
		case <-look:
		}
		if len(a.sup.Attempts())+a.instances.Len() > 0 {
			busy = time.Now()
		}
		why := a.cfg.Life.over(time.Since(a.past.born), time.Since(busy), a.sup.Taken())
		if why == "" {
			continue
		}
		a.refuse(ctx, why)
		if a.cfg.Life.over(time.Since(a.past.born), 0, a.sup.Taken()) == "" && len(a.sup.Attempts()) > 0 {
			a.leaving.Store(nil) // a step was on its way: not idle after all
			a.sup.Nudge()
			continue
		}
		a.sup.CloseDoor()
		if a.settle(ctx); ctx.Err() == nil {
			a.cfg.Log.Info("the agent ends", "reason", why)
			a.session.Leave()
			quit()
		}
		return nil
	}
}

// refuse tells the coordinators that no more steps are taken, and returns once one has
// heard it.
func (a *agent) refuse(ctx context.Context, why string) {
	why = "it is about to end: " + why
	a.leaving.Store(&why)
	since := a.session.LastAck()
	a.sup.Nudge()
	tick := time.NewTicker(lifeLook / 10)
	defer tick.Stop()
	late := time.After(tellWithin)
	// Of two heartbeats that are acknowledged from now on the second was made after now.
	for heard := 0; heard < 2; {
		select {
		case <-ctx.Done():
			return
		case <-late:
			return
		case <-tick.C:
		}
		if now := a.session.LastAck(); now != since {
			since = now
			heard++
			a.sup.Nudge()
		}
	}
}

// leave drains the agent of a host that goes.
func (a *agent) leave(ctx context.Context, n notice.Notice) {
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
	a.refuse(ctx, n.Why)
	a.sup.CloseDoor()
	a.settle(ctx)
	stepsEnded.Store(true)
}

// settle returns once nothing runs. What still does shortly before the host goes is canceled,
// for which steps are tried again elsewhere by default.
func (a *agent) settle(ctx context.Context) {
	wait, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(a.here, stop)()
	if a.sup.Idle(wait) == nil || ctx.Err() != nil {
		return
	}
	a.cfg.Log.Warn("what still runs is canceled")
	a.sup.CancelAll(ci.ReasonAgentShutdown)
	last, done := context.WithTimeout(ctx, stopWait)
	defer done()
	if err := a.sup.Idle(last); err != nil {
		a.cfg.Log.Warn("steps are left behind", "error", err)
	}
}

// watchNotices waits for the word that this host goes, and for the moment before it does.
func (a *agent) watchNotices(ctx context.Context) error {
	cfg := a.cfg.Notice
	cfg.Log = a.cfg.Log
	n, ok := notice.Await(ctx, cfg)
	if ok {
		a.instances.SetDeadline(n.At)
		a.notices <- n // there is room for the one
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
	if retry.Pause(ctx, time.Until(n.At.Add(-lastMoment))) {
		a.gone()
	}
	return nil
}

// refuses says why no new step is taken, or "".
func (a *agent) refuses() string {
	if why := a.leaving.Load(); why != nil {
		return *why
	}
	return cmp.Or(a.health.refuses(), a.runtimes.refuses(), a.disk.Refuses())
}
