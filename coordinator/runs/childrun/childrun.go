// Package childrun serves trigger steps: it starts their runs, gives the steps
// those runs' results, and cancels the runs of steps that were canceled.
package childrun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	// sweepEvery is how often all tracked runs are checked, and the longest backoff.
	sweepEvery = 5 * time.Second
	// maxStarting bounds the starts that wait for forges concurrently.
	maxStarting = 16
	maxMessage  = 1 << 10
)

// Loop reconciles trigger steps on the leader.
type Loop struct {
	Store interface {
		View() *state.View
		Watch() *state.Watcher
	}
	Proposer state.Proposer
	// Start creates the run of a trigger step. The same key gives the same run.
	Start func(ctx context.Context, parent *ci.Run, step string, child ci.ChildRun, key string) (ci.RunID, error)
	// Archived returns a run that has left the state, or ci.NotFound.
	Archived func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error)
	Log      *slog.Logger
}

// start names the creation of a trigger step's run.
type start struct {
	run        ci.RunID
	step       string
	generation int
}

// String returns the idempotency key of the step's run.
func (s start) String() string { return fmt.Sprintf("child/%s/%s/%d", s.run, s.step, s.generation) }

// term is what the loop knows during one term of leadership.
type term struct {
	*Loop
	// Starts read repositories. They have their own queue, so that a slow forge delays no result.
	runs   *reconcile.Queue[ci.RunID]
	starts *reconcile.Queue[start]
	// tracked runs have an open trigger step, or are the unfinished child of one.
	tracked map[ci.RunID]bool
}

// Run reconciles until ctx ends.
func (l *Loop) Run(ctx context.Context, loops *reconcile.Monitor) error {
	w := l.Store.Watch()
	defer w.Close()
	t := &term{Loop: l, tracked: map[ci.RunID]bool{}}
	t.runs = reconcile.New(reconcile.Config[ci.RunID]{
		Name: "child_runs", Warning: "cannot update a trigger step", Log: l.Log,
		Workers: 1, MinBackoff: 250 * time.Millisecond, MaxBackoff: sweepEvery,
		Changed: w.C(), Enqueue: func() { t.enqueue(w.Changed()) },
		SweepEvery: sweepEvery, Sweep: t.enqueueTracked,
		Reconcile: t.reconcile,
	})
	t.starts = reconcile.New(reconcile.Config[start]{
		Name: "child_run_starts", Warning: "cannot start the run of a trigger step", Log: l.Log,
		Workers: maxStarting, MinBackoff: time.Second, MaxBackoff: sweepEvery,
		Reconcile: t.start,
	})
	var g lifecycle.Group
	g.Add("starts", loops.Bind(t.starts.Run))
	g.Add("runs", loops.Bind(t.runs.Run))
	return g.Run(ctx)
}

// enqueue tracks the changed runs that concern the loop. If there are any, it adds
// all tracked runs, because a parent and its children depend on each other.
func (t *term) enqueue(c state.Changes) {
	v, concerned := t.Store.View(), false
	if c.All {
		c.Runs = state.LinkedRuns(v)
	}
	for _, id := range c.Runs {
		if r := v.Run(id); t.tracked[id] || r != nil && involved(r) {
			t.tracked[id], concerned = true, true
		}
	}
	if concerned {
		t.enqueueTracked()
	}
}

func (t *term) enqueueTracked() {
	v := t.Store.View()
	for id := range t.tracked {
		if r := v.Run(id); r != nil && involved(r) {
			t.runs.Add(id)
		} else {
			delete(t.tracked, id)
		}
	}
}

func involved(r *ci.Run) bool {
	return !r.State.Terminal() && r.Event() == ci.OnStep || slices.ContainsFunc(r.Steps, open)
}

// open reports whether s is a trigger or deploy step that waits for its result.
func open(s *ci.StepRun) bool { return s.Opened != 0 && s.State == ci.StepRunning }

// reconcile cancels a run that is orphaned, and advances its trigger steps.
func (t *term) reconcile(ctx context.Context, id ci.RunID) (reconcile.Result, error) {
	v := t.Store.View()
	r := v.Run(id)
	if r == nil {
		return reconcile.Done, nil
	}
	var errs []error
	if orphaned(v, r) {
		note := fmt.Sprintf("step %s of run %s no longer waits for it", r.Trigger.Step, r.Trigger.Upstream)
		errs = append(errs, t.propose(ctx, &state.CancelRun{Run: r.ID, Note: note}))
	}
	for i, s := range r.Steps {
		switch def := &r.Workflow.Steps[i]; {
		case !open(s) || def.Trigger == nil:
		case s.Child == "":
			t.starts.Add(start{r.ID, s.ID, s.Generation})
		default:
			errs = append(errs, t.follow(ctx, r, s, def))
		}
	}
	return reconcile.Done, errors.Join(errs...)
}

// orphaned reports whether r is a child whose step has ended without it and passes that on.
func orphaned(v *state.View, r *ci.Run) bool {
	if r.Event() != ci.OnStep || r.Cancel != nil || r.State.Terminal() || r.Round > 1 { // a user has retried it
		return false
	}
	parent := v.Run(r.Trigger.Upstream)
	if parent == nil {
		return false
	}
	s := parent.Step(r.Trigger.Step)
	return parent.Workflow.Step(s.ID).Trigger.Cancel && (s.State.Terminal() || s.Child != "" && s.Child != r.ID)
}

// start creates a step's run, or records why it cannot.
func (t *term) start(ctx context.Context, key start) (reconcile.Result, error) {
	r := t.Store.View().Run(key.run)
	if r == nil {
		return reconcile.Done, nil
	}
	s, def := r.Step(key.step), r.Workflow.Step(key.step)
	if s == nil || !open(s) || s.Generation != key.generation || s.Child != "" {
		return reconcile.Done, nil
	}
	op := &state.SetChild{Run: r.ID, Step: s.ID, Generation: s.Generation}
	reason := ci.ReasonExpression
	child, err := expr.RenderChild(r, def)
	if err == nil {
		reason = ci.ReasonChildRun
		op.Child, err = t.Start(ctx, r, s.ID, child, key.String())
	}
	var retry error
	switch {
	case err != nil && ctx.Err() != nil:
		return reconcile.Done, err
	case reconcile.Temporary(err):
		op.Message, retry = ci.Cut("cannot start its run yet: "+err.Error(), maxMessage), err
	case err != nil:
		op.State, op.Reason, op.Message = failed(def), reason, ci.Cut(err.Error(), maxMessage)
		op.Gap = evidence.OfChild(r, def, nil)
	case child.Wait:
		op.Message = "waits for run " + string(op.Child)
	default:
		op.State, op.Message = ci.StepPassed, "started run "+string(op.Child)
		op.Gap = evidence.Unawaited(s.ID)
	}
	if op.Message == s.Message {
		return reconcile.Done, retry
	}
	return reconcile.Done, cmp.Or(t.propose(ctx, op), retry)
}

// follow ends a step once its run has finished.
func (t *term) follow(ctx context.Context, r *ci.Run, s *ci.StepRun, def *ci.Step) error {
	op := &state.SetChild{Run: r.ID, Step: s.ID, Generation: s.Generation, Child: s.Child, State: failed(def), Reason: ci.ReasonChildRun}
	child := t.Store.View().Run(s.Child)
	var err error
	if child == nil {
		tenant := def.Trigger.Tenant
		if tenant == "" {
			tenant = r.Tenant
		}
		child, err = t.Archived(ctx, tenant, s.Child)
	}
	switch {
	case err != nil && ci.KindOf(err) == ci.NotFound:
		op.Message = fmt.Sprintf("run %s no longer exists", s.Child)
		op.Gap = evidence.OfChild(r, def, nil)
	case err != nil || !child.State.Terminal():
		return err
	default:
		op.Message = fmt.Sprintf("run %s: %s", child.ID, child.State)
		op.Gap = evidence.OfChild(r, def, child)
		if child.State == ci.RunPassed {
			op.State, op.Reason = ci.StepPassed, ci.ReasonNone
		}
		if child.State == ci.RunPassed && op.Gap.Missing != "" {
			op.Message += "; this meets no check and gives no release: " + op.Gap.Missing
		}
	}
	return t.propose(ctx, op)
}

func failed(def *ci.Step) ci.StepState {
	if def.SoftFail.Any {
		return ci.StepSoftFailed
	}
	return ci.StepFailed
}

func (t *term) propose(ctx context.Context, op state.Op) error {
	_, err := t.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err
}
