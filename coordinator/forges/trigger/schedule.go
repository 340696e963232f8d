package trigger

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/cron"
)

// defaultCommit returns the last processed commit of the default branch, or "".
func (w *worker) defaultCommit() string {
	if h := w.defaultHead(); h != nil {
		return h.Commit
	}
	return ""
}

// automationBasis changes when automate must run again. It includes the cluster's level,
// because a lower level drops some of what automate stores, and the setting that selects the files.
func (w *worker) automationBasis() string {
	return w.defaultCommit() + "@" + strconv.Itoa(w.view().Level()) + " " + strconv.FormatBool(w.repo().Actions)
}

// misdated reports whether a schedule last fired by a clock that was ahead. It then continues from the current time.
func misdated(s ci.RepoSchedule) bool { return walltime.Future(s.Last, time.Now()) }

// needsAutomate reports whether the link's schedules and listeners must be stored again.
func (w *worker) needsAutomate() bool {
	return w.automated != w.automationBasis() || slices.ContainsFunc(w.repo().Schedules, misdated)
}

// automate copies the schedules, listeners and workflow names of the default branch into the link.
func (w *worker) automate(ctx context.Context) (err error) {
	r, commit, basis := w.repo(), w.defaultCommit(), w.automationBasis()
	var files []decide.File
	if commit != "" {
		if files, err = w.workflows(ctx, &ci.Head{Ref: forge.BranchPrefix + r.DefaultBranch, Commit: commit}); err != nil {
			return err
		}
	}
	a := state.Automation{Workflows: workflowsOf(files)}
	for _, f := range files {
		if f.Workflow == nil || f.Workflow.On == nil {
			continue
		}
		for _, s := range f.Workflow.On.Schedules {
			next := ci.RepoSchedule{File: f.Path, Name: s.Name, Cron: s.Cron, Timezone: s.Timezone, Last: time.Now().UTC()}
			for _, old := range r.Schedules {
				same := old.File == next.File && old.Name == next.Name && old.Cron == next.Cron && old.Timezone == next.Timezone
				if same && !misdated(old) {
					next = old
				}
			}
			a.Schedules = append(a.Schedules, next)
		}
		for _, on := range f.Workflow.On.Workflows {
			a.Listeners = append(a.Listeners, w.catalog(files, on, nil).Listener(f.Path, on))
		}
	}
	if !reflect.DeepEqual(a, state.Automation{Schedules: r.Schedules, Listeners: r.Listeners, Workflows: r.Workflows}) {
		if err := w.advance(ctx, ci.System, &state.AdvanceRepo{Automation: &a}); err != nil {
			return err
		}
	}
	w.automated = basis
	return nil
}

// NextRun returns when a link's schedule fires next, or false if it never does. After
// an outage that is in the past: a missed schedule fires once.
func NextRun(r *ci.Repo, s ci.RepoSchedule) (time.Time, bool) {
	zone, err := cron.Zone(s.Timezone)
	if err != nil {
		return time.Time{}, false
	}
	parsed, err := cron.Parse(s.Cron, zone, fmt.Sprint(r.Tenant, r.URL, s.File, s.Name))
	if err != nil {
		return time.Time{}, false
	}
	next := parsed.Next(s.Last)
	return next, !next.IsZero()
}

// scheduleDue returns when the method schedule has something to do.
func (w *worker) scheduleDue() (due time.Time, any bool) {
	r := w.repo()
	if !r.Ready || w.needsAutomate() {
		return time.Time{}, r.Ready
	}
	for _, s := range r.Schedules {
		if next, ok := NextRun(r, s); ok && (!any || next.Before(due)) {
			due, any = next, true
		}
	}
	return due, any
}

// schedule keeps the schedules current and fires those that are due.
func (w *worker) schedule(ctx context.Context) error {
	if w.needsAutomate() {
		if err := within(ctx, w.automate); err != nil {
			return err
		}
	}
	r := w.repo()
	for _, s := range r.Schedules {
		if due, ok := NextRun(r, s); ok && !due.After(time.Now()) {
			if err := within(ctx, func(ctx context.Context) error { return w.fire(ctx, s, due) }); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *worker) fire(ctx context.Context, s ci.RepoSchedule, due time.Time) error {
	d := &ci.Delivery{Kind: ci.DeliverySchedule, Event: "schedule " + s.Name, File: s.File}
	effect := key(w.id, "schedule", s.File, s.Name, strconv.FormatInt(due.Unix(), 10))
	head, err := w.currentDefault(ctx)
	if err != nil {
		return err
	}
	var event *ci.ActionsRun
	if ci.ActionsPath(s.File) != "" {
		source, err := eventSource(ctx, w.cfg, w.forge, w.repo(), "")
		if err != nil {
			return err
		}
		event = source.Schedule(s.File, s.Cron)
	}
	err = w.startAt(ctx, d, head, ci.OnSchedule, effect, func(on *ci.Triggers, req *submit.Request) bool {
		i := slices.IndexFunc(on.Schedules, func(o ci.Schedule) bool { return o.Name == s.Name })
		if i >= 0 {
			req.Params, req.Environment = on.Schedules[i].Params, on.Schedules[i].Environment
		}
		if req.Workflow.Actions != nil {
			req.Actions = event
		}
		return i >= 0
	})
	if err != nil {
		return err
	}
	s.Last = time.Now().UTC()
	return w.advance(ctx, ci.System, &state.AdvanceRepo{Fired: &s, Delivery: d})
}

// startAt runs d.File at a head, if listed finds the trigger still in it, and notes the
// outcome in d. listed may complete the request.
func (w *worker) startAt(ctx context.Context, d *ci.Delivery, head *ci.Head, event ci.TriggerEvent, key string,
	listed func(*ci.Triggers, *submit.Request) bool,
) error {
	d.Ref, d.Commit = head.Ref, head.Commit
	files, err := w.workflows(ctx, head)
	if err != nil {
		return err
	}
	f, ok := find(files, d.File), false
	req := request(w.repo(), head, event, f)
	if f.Workflow != nil && f.Workflow.On != nil {
		ok = listed(f.Workflow.On, &req)
	}
	if !ok {
		d.Outcome = append(d.Outcome, decide.Label(d.File)+": not started: the file is invalid or no longer has this trigger")
		return nil
	}
	if req.Key = key; d.Run != "" {
		req.Trigger.Upstream, req.Trigger.Depth = d.Run, d.Depth+1
	}
	if req.Change, err = describe(ctx, w.forge, w.repo(), head); err != nil {
		return err
	}
	if _, err = w.start(ctx, d, req); err != nil && !reconcile.Temporary(err) {
		d.Outcome = append(d.Outcome, decide.Label(d.File)+": not started: "+brief(err.Error()))
		return nil
	}
	return err
}
