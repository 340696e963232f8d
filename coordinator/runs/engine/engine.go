package engine

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// Source provides the state.
type Source interface {
	View() *state.View
	Watch() *state.Watcher
}

// StatusReader reads an attempt's final status from the bucket. It returns false if there is none.
type StatusReader interface {
	Status(ctx context.Context, p logpath.Path) (logpath.Status, bool, error)
}

// Proposer commits commands together and in order, and returns the error of each.
type Proposer interface {
	ProposeAll(ctx context.Context, cmds []state.Command) []error
}

// DefaultLostAfter is how long an agent can send no heartbeat before its attempts are lost.
const DefaultLostAfter = 3 * time.Minute

// Deps are an engine's dependencies.
type Deps struct {
	Source   Source
	Proposer Proposer
	Now      func() ci.ClusterTime // the leader's running cluster time
	NewID    func() string
	Status   StatusReader
	Root     string // s3://bucket/prefix/<cluster>, the root of logs and artifacts
	// LostAfter is DefaultLostAfter when zero. LostAfterStop is that of steps with
	// on_disconnect: stop; zero is the default of ci.Fencing.
	LostAfter, LostAfterStop time.Duration
	// StoppedWithin is ci.Fencing.Least: such a step may still run until its agent has been silent for this long.
	StoppedWithin time.Duration
	// Heard returns the time from which this leader counts an agent's silence, which can be later than the state's.
	// It may be nil.
	Heard func(ci.AgentID) ci.ClusterTime
	// Explain says why a queued step has no agent, for the message of one that
	// expires; it may be nil.
	Explain func(run ci.RunID, step string) string
	Log     *slog.Logger
}

// Engine advances all runs. Only the leader calls its Run.
type Engine struct{ d Deps }

// New returns an engine.
func New(d Deps) *Engine {
	if d.LostAfter == 0 {
		d.LostAfter = DefaultLostAfter
	}
	if d.LostAfterStop == 0 {
		d.LostAfterStop = ci.Fencing{}.WithDefaults().LostAfter
	}
	return &Engine{d: d}
}

// Run drives the runs until ctx ends.
func (e *Engine) Run(ctx context.Context) error {
	var g lifecycle.Group
	g.Add("advance", e.advance)
	g.Add("judge", e.detectLost)
	return g.Run(ctx)
}

// retryDelay is how long the engine waits before it repeats an op that was refused or not committed. A change of the
// run wakes it earlier.
const retryDelay = time.Second

// advance is the loop around Advance. It handles the runs that have changed or are due, and once per term all others,
// in the background.
func (e *Engine) advance(ctx context.Context) error {
	watch := e.d.Source.Watch()
	defer watch.Close()
	due := newDeadlines[ci.RunID]()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var backlog sweep
	var resume <-chan time.Time // nil unless a sweep is in progress
	for {
		sweeping := false
		due.arm(timer, e.d.Now())
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timer.C:
		case <-watch.C():
		case <-resume:
			sweeping = true
		}
		// Each wake-up handles both changed and due runs, so that neither kind starves the other.
		c := watch.Changed()
		if c.All {
			backlog, sweeping = sweep{}, true
		}
		var swept []ci.RunID
		if sweeping {
			swept, resume = backlog.next(e.d.Source.View(), sweepRuns), nil
		}
		e.pass(ctx, slices.Concat(due.take(e.d.Now()), c.Runs, swept), due)
		if sweeping && !backlog.done {
			resume = time.After(sweepPause)
		}
	}
}

// intent is an op that a run needs.
type intent struct {
	run ci.RunID
	op  state.Op
}

// Turn is the approximate time that a pass spends on one tenant, whose expressions must not delay the runs of other
// tenants.
const Turn = 50 * time.Millisecond

// pass advances the given runs. Runs that did not fit into their tenant's turn are due again immediately, before
// those that got a part of it.
func (e *Engine) pass(ctx context.Context, runs []ci.RunID, due *deadlines[ci.RunID]) {
	v, now := e.d.Source.View(), e.d.Now()
	var todo []intent
	worked, seen := map[ci.TenantID]time.Duration{}, map[ci.RunID]bool{}
	for _, id := range runs {
		if seen[id] {
			continue
		}
		seen[id] = true
		r := v.Run(id)
		if r == nil {
			due.set(id, 0)
			continue
		}
		before := worked[r.Tenant]
		if before >= Turn {
			due.set(id, now+1)
			continue
		}
		began := time.Now()
		ops, next := Advance(r, now, func() ci.AttemptID { return ci.AttemptID(e.d.NewID()) },
			func() bool { return before+time.Since(began) >= Turn })
		worked[r.Tenant] = before + time.Since(began)
		due.set(id, next)
		for _, op := range ops {
			todo = append(todo, intent{id, e.withExplanation(op)})
		}
	}
	for i, err := range e.propose(ctx, todo) {
		if err != nil {
			due.set(todo[i].run, e.d.Now().Add(retryDelay))
		}
	}
}

// withExplanation adds to the end of an expired step why no agent took it.
func (e *Engine) withExplanation(op state.Op) state.Op {
	end, ok := op.(*state.EndStep)
	if !ok || end.Reason != ci.ReasonQueueTimeout || e.d.Explain == nil {
		return op
	}
	if why := e.d.Explain(end.Run, end.Step); why != "" {
		c := *end
		c.Message += ": " + why
		return &c
	}
	return op
}

// maxInFlight limits the commands that are proposed concurrently. They are batched into few log entries.
const maxInFlight = 512

// propose commits the ops in order, and returns the error of each. A step must not be visible as queued before its
// dependency has ended, because that dependency's outputs would be missing.
func (e *Engine) propose(ctx context.Context, todo []intent) []error {
	errs := make([]error, 0, len(todo))
	for part := range slices.Chunk(todo, maxInFlight) {
		cmds := make([]state.Command, len(part))
		for i, t := range part {
			cmds[i] = state.Command{Actor: ci.System, Op: t.op}
		}
		for i, err := range e.d.Proposer.ProposeAll(ctx, cmds) {
			if err != nil && ctx.Err() == nil {
				e.logRefusal(ctx, part[i], err)
			}
			errs = append(errs, err)
		}
	}
	return errs
}

// logRefusal logs an op that has failed. A conflict is normal: the state has changed in the meantime.
func (e *Engine) logRefusal(ctx context.Context, t intent, err error) {
	level := slog.LevelWarn
	if ci.KindOf(err) == ci.Conflict {
		level = slog.LevelDebug
	}
	e.d.Log.Log(ctx, level, "cannot advance run", "run", t.run, "op", t.op.Name(), "error", err)
}
