package trigger

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/stepstatus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// control changes runs on behalf of an authorized user of the forge.
type control struct {
	worker  *worker
	by      ci.Actor
	event   string // identifies the command in idempotency keys
	results []string
}

// apply proposes op on a run if wanted, and notes the result. A command that an earlier
// leader applied counts as done, whatever the run looks like by now.
func (c *control) apply(ctx context.Context, r *ci.Run, wanted bool, done string, op state.Op) error {
	w := c.worker
	effect := key(w.id, c.event, string(r.ID))
	if _, applied := w.view().Key(r.Tenant, effect); !applied {
		if !wanted {
			return nil
		}
		var ops []state.Op
		var err error
		if w.view().Run(r.ID) == nil {
			if ops, err = state.ReturnRun(r); err != nil {
				return err
			}
		}
		var cmds []state.Command
		for _, restore := range ops {
			cmds = append(cmds, state.Command{Actor: c.by, Op: restore})
		}
		errs := w.cfg.Proposer.ProposeAll(ctx, append(cmds, state.Command{Key: effect, Actor: c.by, Op: op}))
		switch err := errs[len(errs)-1]; {
		case err == nil:
		case reconcile.Temporary(err):
			return err
		case w.view().Run(r.ID) == nil:
			return ci.Errorf(ci.Unavailable, "run %s was archived meanwhile: %w", r.ID, err)
		default:
			c.results = append(c.results, err.Error())
			return nil
		}
	}
	c.results = append(c.results, done)
	return nil
}

// orRefuse returns a refusal if the command affected nothing.
func (c *control) orRefuse(why string) error {
	if len(c.results) == 0 {
		return refusal(why)
	}
	return nil
}

func (c *control) cancel(ctx context.Context, runs []*ci.Run, note string) error {
	for _, r := range runs {
		if err := c.apply(ctx, r, !r.State.Terminal(), "canceled "+r.Workflow.Name, &state.CancelRun{Run: r.ID, Note: brief(note)}); err != nil {
			return err
		}
	}
	return c.orRefuse("no run is active")
}

// stepOf returns the step of a run that an argument names, as STEP or WORKFLOW/STEP, or "".
func stepOf(r *ci.Run, arg string) string {
	arg = strings.Trim(arg, "`,")
	for _, prefix := range []string{"", r.Workflow.Name + "/", stem(r.Trigger.File) + "/"} {
		if id, ok := strings.CutPrefix(arg, prefix); ok && r.Step(id) != nil {
			return id
		}
	}
	return ""
}

func having(runs []*ci.Run, arg string) ([]*ci.Run, error) {
	found := slices.DeleteFunc(slices.Clone(runs), func(r *ci.Run) bool { return stepOf(r, arg) == "" })
	if len(found) == 0 {
		return nil, refusal("no run of this commit has the step " + arg)
	}
	return found, nil
}

func (c *control) skip(ctx context.Context, runs []*ci.Run, args []string) error {
	if len(args) < 2 {
		return refusal("write /skip STEP REASON")
	}
	runs, err := having(runs, args[0])
	if err != nil {
		return err
	}
	r, step := runs[0], stepOf(runs[0], args[0])
	if len(runs) > 1 {
		return refusal(fmt.Sprintf("several workflows have that step; name one, as in %s/%s", stem(r.Trigger.File), step))
	}
	return c.apply(ctx, r, true, "skipped "+step, &state.SkipStep{Run: r.ID, Step: step, Note: brief(strings.Join(args[1:], " "))})
}

// retry repeats the named steps, or else everything that did not pass or could not start.
func (c *control) retry(ctx context.Context, ch *change, runs []*ci.Run, args []string) error {
	sandbox, err := c.worker.sandboxOf(ctx, &ch.head)
	if err != nil {
		return err
	}
	for _, arg := range args {
		if _, err := having(slices.Concat(runs, sandbox.runs), arg); err != nil {
			return err
		}
	}
	for _, r := range runs {
		op := &state.RetryRun{Run: r.ID, Mode: state.RetryFailed}
		for _, arg := range args {
			if step := stepOf(r, arg); step != "" && !slices.Contains(op.Steps, step) {
				op.Mode, op.Steps = state.RetrySteps, append(op.Steps, step)
			}
		}
		if err := c.apply(ctx, r, len(op.Steps) > 0 || len(args) == 0 && failed(r), "retried "+r.Workflow.Name, op); err != nil {
			return err
		}
	}
	if sandbox.namedBy(args) {
		if err := c.retrySandbox(ctx, sandbox); err != nil {
			return err
		}
	}
	if len(args) == 0 {
		if err := c.restart(ctx, ch, ""); err != nil {
			return err
		}
	}
	// This comes last, because the queue may count the runs that were just retried.
	if err := c.requeue(ctx, &ch.head, ch.comment); err != nil {
		return err
	}
	if slices.ContainsFunc(ch.head.Checks, func(c ci.Check) bool { return c.State == ci.CheckApproval }) {
		return c.orRefuse("this commit of a fork needs /ok-to-test first")
	}
	return c.orRefuse("no step has failed; write /retry STEP to repeat one that passed")
}

func failed(r *ci.Run) bool {
	return slices.ContainsFunc(r.Steps, func(s *ci.StepRun) bool { return s.State.Terminal() && !s.State.Satisfies() })
}

func restartable(c ci.Check) bool { return c.State == ci.CheckRefused || c.State == ci.CheckOmitted }

// restart creates the runs of a head that were refused or omitted, or only the one of a check. It
// also starts a pull request that is older than the link.
func (c *control) restart(ctx context.Context, ch *change, name string) error {
	w, before := c.worker, len(ch.delivery.Runs)
	if ch.head.Pull != nil && len(ch.head.Checks) == 0 {
		if err := w.evaluate(ctx, ch, &ch.head, ""); err != nil {
			return err
		}
	}
	for i := range ch.head.Checks {
		check := &ch.head.Checks[i]
		if !restartable(*check) || name != "" && check.Name != name {
			continue
		}
		files, err := w.workflows(ctx, &ch.head)
		if err != nil {
			return err
		}
		if find(files, check.File).Workflow == nil {
			continue
		}
		check.State, check.Message = ci.CheckRun, ""
		if err := w.settle(ctx, ch, check, files); err != nil {
			return err
		}
		if check.Run == "" {
			c.results = append(c.results, check.Message)
		}
	}
	for _, run := range ch.delivery.Runs[before:] {
		c.results = append(c.results, "started run "+string(run))
	}
	return nil
}

// runsOf returns the runs of checks, from the state or the archive.
func (w *worker) runsOf(ctx context.Context, checks []ci.Check) (runs []*ci.Run, _ error) {
	for _, check := range checks {
		if check.Run == "" {
			continue
		}
		r, err := w.view().Run(check.Run), error(nil)
		if r == nil {
			r, err = w.cfg.Archived(ctx, w.repo().Tenant, check.Run)
		}
		if err != nil && ci.KindOf(err) != ci.NotFound {
			return nil, err
		}
		if err == nil && r.Trigger != nil && r.Trigger.Repo == w.id {
			runs = append(runs, r)
		}
	}
	return runs, nil
}

// rerun handles GitHub's re-run buttons: it repeats what failed, or all of a run that passed.
func (w *worker) rerun(ctx context.Context, d *ci.Delivery) error {
	if err := w.authorize(ctx, d.Sender); errors.Is(err, errPermission) {
		return w.finish(ctx, d, "refused: "+err.Error())
	} else if err != nil {
		return err
	}
	ctl := control{worker: w, by: w.actor(d.Sender), event: "rerun " + strconv.FormatUint(d.Seq, 10) + " " + d.ID}
	checks := []ci.Check{{Run: d.Run}}
	for _, r := range w.view().CommitRuns(w.id, d.Commit) {
		checks = append(checks, ci.Check{Run: r.ID})
	}
	for _, h := range w.view().Heads(w.id) {
		if h.Commit != d.Commit || !h.Open() {
			continue
		}
		checks = append(checks, h.Checks...)
		if h.Pull != nil && d.Check == policy.PullStatus {
			if err := ctl.retryQueue(ctx, h); err != nil {
				return err
			}
		}
		if err := ctl.rerunSandbox(ctx, h, d.Check); err != nil {
			return err
		}
		if err := w.restartRefused(ctx, &ctl, *h, d.Check); err != nil {
			return err
		}
	}
	runs, err := w.runsOf(ctx, checks)
	if err != nil {
		return err
	}
	// Of several runs with one check, the newest has the status.
	slices.SortFunc(runs, func(a, b *ci.Run) int { return strings.Compare(string(b.ID), string(a.ID)) })
	seen := map[string]bool{"": true}
	for _, r := range runs {
		name := r.Trigger.Check
		isStep := func(s *ci.StepRun) bool { return stepstatus.Name(name, s.ID) == d.Check }
		asked := d.Check == "" || d.Check == name || slices.ContainsFunc(r.Steps, isStep)
		if seen[name] || r.Source.SHA != d.Commit || !asked {
			continue
		}
		seen[name] = true
		op := &state.RetryRun{Run: r.ID, Mode: state.RetryFailed}
		if !failed(r) {
			op.Mode = state.RetrySteps
			for _, s := range r.Steps {
				op.Steps = append(op.Steps, s.ID)
			}
		}
		if err := ctl.apply(ctx, r, r.State.Terminal(), "retried run "+string(r.ID), op); err != nil {
			return err
		}
	}
	if len(ctl.results) == 0 {
		return w.finish(ctx, d, "this link has no finished run for that check")
	}
	return w.finish(ctx, d, strings.Join(ctl.results, "; "))
}

func (w *worker) restartRefused(ctx context.Context, ctl *control, h ci.Head, name string) error {
	if !slices.ContainsFunc(h.Checks, restartable) {
		return nil
	}
	if h.Checks = slices.Clone(h.Checks); h.Pull != nil {
		h.Pull = new(*h.Pull)
	}
	c := &change{head: h, delivery: &ci.Delivery{}, by: ctl.by}
	if err := ctl.restart(ctx, c, name); err != nil {
		return err
	}
	c.delivery = nil // the caller finishes the real one
	return w.record(ctx, c)
}
