// Package childrun serves trigger steps: it starts their runs, gives the steps
// those runs' results, and cancels the runs of steps that were canceled.
package childrun

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/expr"
	"github.com/slipway-ci/slipway/shared/lifecycle"
)

const (
	// retryAfter is the pause before a start that failed temporarily is repeated.
	retryAfter = 5 * time.Second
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

// term is what the loop knows during one term of leadership.
type term struct {
	*Loop
	tasks *lifecycle.Tasks
	// runs have an open trigger step, or are the unfinished child of one.
	runs     map[ci.RunID]bool
	starting map[string]bool // by idempotency key
	done     chan string
}

// Run reconciles until ctx ends.
func (l *Loop) Run(ctx context.Context) error {
	w := l.Store.Watch()
	defer w.Close()
	t := &term{Loop: l, tasks: lifecycle.NewTasks(ctx), runs: map[ci.RunID]bool{}, starting: map[string]bool{}, done: make(chan string, maxStarting)}
	retry := time.NewTicker(retryAfter)
	defer retry.Stop()
	for {
		select {
		case <-ctx.Done():
			return t.tasks.Stop()
		case <-retry.C:
		case key := <-t.done:
			delete(t.starting, key)
		case <-w.C():
			if !t.learn(w.Changed()) {
				continue
			}
		}
		for id := range t.runs {
			t.reconcile(ctx, id)
		}
	}
}

// learn tracks the changed runs that concern the loop, and reports whether there are any.
func (t *term) learn(c state.Changes) (concerned bool) {
	v := t.Store.View()
	if c.All {
		v.ActiveRuns(func(r *ci.Run) bool { c.Runs = append(c.Runs, r.ID); return true })
	}
	for _, id := range c.Runs {
		if r := v.Run(id); t.runs[id] || r != nil && involved(r) {
			t.runs[id], concerned = true, true
		}
	}
	return concerned
}

func involved(r *ci.Run) bool {
	return !r.State.Terminal() && r.Event() == ci.OnStep || slices.ContainsFunc(r.Steps, open)
}

// open reports whether s is a trigger or deploy step that waits for its result.
func open(s *ci.StepRun) bool { return s.Opened != 0 && s.State == ci.StepRunning }

func (t *term) reconcile(ctx context.Context, id ci.RunID) {
	v := t.Store.View()
	r := v.Run(id)
	if r == nil || !involved(r) {
		delete(t.runs, id)
		return
	}
	if orphaned(v, r) {
		t.propose(ctx, &state.CancelRun{Run: r.ID, Note: fmt.Sprintf("step %s of run %s no longer waits for it", r.Trigger.Step, r.Trigger.Upstream)})
	}
	for i, s := range r.Steps {
		switch def := &r.Workflow.Steps[i]; {
		case !open(s) || def.Trigger == nil:
		case s.Child == "":
			t.start(r, s, def)
		default:
			t.follow(ctx, r, s, def)
		}
	}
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

// start creates a step's run in the background, since that reads a repository.
func (t *term) start(r *ci.Run, s *ci.StepRun, def *ci.Step) {
	key := fmt.Sprintf("child/%s/%s/%d", r.ID, s.ID, s.Generation)
	if t.starting[key] || len(t.starting) == maxStarting {
		return
	}
	t.starting[key] = true
	t.tasks.Go(key, func(ctx context.Context) {
		defer func() { t.done <- key }()
		op := &state.SetChild{Run: r.ID, Step: s.ID, Generation: s.Generation}
		reason := ci.ReasonExpression
		child, err := expr.RenderChild(r, def)
		if err == nil {
			reason = ci.ReasonChildRun
			op.Child, err = t.Start(ctx, r, s.ID, child, key)
		}
		kind := ci.KindOf(err)
		temporary := err != nil && (kind == ci.Unavailable || kind == ci.Exhausted || ctx.Err() != nil)
		switch {
		case temporary:
			op.Message = ci.Cut("cannot start its run yet: "+err.Error(), maxMessage)
		case err != nil:
			op.State, op.Reason, op.Message = failed(def), reason, ci.Cut(err.Error(), maxMessage)
		case child.Wait:
			op.Message = "waits for run " + string(op.Child)
		default:
			op.State, op.Message = ci.StepPassed, "started run "+string(op.Child)
		}
		if op.Message != s.Message && !t.propose(ctx, op) || temporary {
			select {
			case <-ctx.Done():
			case <-time.After(retryAfter):
			}
		}
	})
}

// follow ends a step once its run has finished.
func (t *term) follow(ctx context.Context, r *ci.Run, s *ci.StepRun, def *ci.Step) {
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
	case err != nil || !child.State.Terminal():
		return
	default:
		op.Message = fmt.Sprintf("run %s: %s", child.ID, child.State)
		if child.State == ci.RunPassed {
			op.State, op.Reason = ci.StepPassed, ci.ReasonNone
		}
	}
	t.propose(ctx, op)
}

func failed(def *ci.Step) ci.StepState {
	if def.SoftFail.Any {
		return ci.StepSoftFailed
	}
	return ci.StepFailed
}

// propose reports whether op was applied. A later pass repeats one that was not.
func (t *term) propose(ctx context.Context, op state.Op) bool {
	_, err := t.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	if err != nil && ctx.Err() == nil && ci.KindOf(err) != ci.Conflict {
		t.Log.WarnContext(ctx, "cannot update a trigger step", "op", op.Name(), "error", err)
	}
	return err == nil
}
