package state

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	inheritance "github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/shared/ci"
)

func (o *RetryRun) subject(t *tables) (ci.TenantID, string, bool) { return runSubject(t, o.Run) }

// skippedWithLevel is the level from which a retry reopens the steps that were skipped with a block or an input.
const skippedWithLevel = 10

// PreferredLevel returns skippedWithLevel.
func (*RetryRun) PreferredLevel() int { return skippedWithLevel }

func (o *RetryRun) apply(x *tx) error {
	r, err := x.run(o.Run)
	if err != nil {
		return err
	}
	if err := cmp.Or(x.view().checkNotDeleted(r.Tenant), refuseRerun(r), refuseInDebugRun(r, "retry"), refuseForRunner(r, "retry")); err != nil {
		return err
	}
	if r.Cancel != nil && !r.State.Terminal() {
		return ci.Errorf(ci.Conflict, "cannot retry run %s: it is being canceled; wait until it has finished", r.ID)
	}
	for name := range o.Params {
		if !hasParam(r.Workflow, name) {
			return ci.FieldErrorf(ci.Invalid, "params", "the workflow has no parameter %q", name)
		}
	}
	set, err := o.choose(r)
	if err != nil {
		return err
	}
	if o.Clean {
		if err := addIncremental(r, set); err != nil {
			return err
		}
	}
	if x.t.level.Level >= retryLevel {
		addConditional(r, set, x.t.level.Level >= skippedWithLevel)
		addNotUploaded(r, set)
	}
	if err := checkRetry(r, set); err != nil {
		return err
	}
	if err := addFinally(r, set); err != nil {
		return err
	}
	affected := x.withWaiting(r, set)
	overrides, err := o.overrides(x, r, affected)
	if err != nil {
		return err
	}
	if err := o.checkApproved(r, affected); err != nil {
		return err
	}
	inputs := o.retryInputs(r, x.actor, set)
	if err := x.checkInputLimit(r, inputs); err != nil {
		return err
	}
	e := x.edit(r)
	supplied := e.recordInput(r, o.Supplier, inputs...)
	if o.Clean {
		e.run.EarlierRun = ""
		e.run.CleanRetry = true
		supplied += "; clean"
	}
	named := o.named(r)
	if o.Mode != RetryFailed {
		e.includeSteps(r, named)
	}
	if len(o.Env) > 0 && r.Trust == ci.TrustProtected {
		// Variables can change what a step executes, and its outputs reach later
		// steps, so the whole run loses its protection permanently.
		e.run.Trust = ci.TrustMember
	}
	after := allDependents(r, set)
	var opened []string
	for i, s := range r.Steps {
		override := overrides[i]
		if affected[i] && !set[i] {
			e.overrideWaiting(i, override)
		}
		if !set[i] {
			continue
		}
		e.reopen(i)
		asked := slices.Contains(named, s.ID)
		follows := x.t.level.Level >= retryLevel && hasOverrides(override)
		if !r.Workflow.Steps[i].Finally || asked || follows {
			override.Alone = asked && !after[i]
			e.step(i).Override = override
		}
		opened = append(opened, s.ID)
	}
	e.resume()
	if err := x.checkQueueCapacity(r.Tenant, waitingSteps(e.run)-waitingSteps(r)); err != nil {
		return err
	}
	e.save()
	x.retried = opened
	x.record(ci.AuditEntry{
		Tenant: r.Tenant, Run: r.ID, SHA: r.Source.SHA, Reason: o.Mode + supplied,
		Before: string(r.State), After: string(e.run.State) + ": " + strings.Join(opened, " "),
	}, false)
	return nil
}

// includeSteps ends the exclusion from r of the steps that are retried by name.
func (e *edit) includeSteps(r *ci.Run, named []string) {
	e.run.Unchanged = slices.DeleteFunc(slices.Clone(r.Unchanged), func(id string) bool { return slices.Contains(named, id) })
	e.run.Skip = slices.DeleteFunc(slices.Clone(r.Skip), func(id string) bool { return slices.Contains(named, id) })
	if len(r.Only) > 0 {
		for _, id := range named {
			if id != "" && !slices.Contains(r.Only, id) {
				e.run.Only = append(slices.Clone(e.run.Only), id)
			}
		}
	}
}

func hasParam(w *ci.Workflow, name string) bool {
	for i := range w.Params {
		if w.Params[i].Name == name {
			return true
		}
	}
	return false
}

// reopen begins a new generation of a step.
func (e *edit) reopen(i int) { open(e.run, &e.run.Workflow.Steps[i], e.step(i), e.x.stamp.Wall) }

// resume makes a finished run run again.
func (e *edit) resume() {
	if !e.run.State.Terminal() {
		return
	}
	e.run.State, e.run.Reason, e.run.Message = ci.RunRunning, ci.ReasonNone, ""
	e.run.Cancel = nil
	e.run.Round++
	// The run's timeout counts from the first assignment of this round.
	e.run.Started = 0
	e.run.FinishedAt = noTime
}

// steps is a set of step indexes within a run.
type steps map[int]bool

// choose returns the steps that the retry opens.
func (o *RetryRun) choose(r *ci.Run) (steps, error) {
	seeds, err := o.seeds(r)
	if err != nil {
		return nil, err
	}
	if o.Mode == RetryFailed {
		if err := addProducers(r, seeds); err != nil {
			return nil, err
		}
	}
	set := maps.Clone(seeds)
	// As on GitHub, all dependents of a job run again: their conditions read its result.
	all := o.Mode == RetryFrom || r.Workflow.Actions != nil
	for i := range downstream(r, seeds, all) {
		s := r.Steps[i]
		switch {
		case s.State == ci.StepPending:
			// It sees the new generation anyway.
		case s.State == ci.StepBlocked:
			set[i] = true // its approvals were for the earlier results
		case !s.State.Terminal():
			return nil, ci.Errorf(ci.Conflict, "cannot retry run %s: step %s, which depends on a retried step, is %s; cancel it or wait until it has finished", r.ID, s.ID, s.State)
		case o.Mode == RetryFrom, all && s.SkipNote == "", s.State == ci.StepNotRun, s.State == ci.StepCanceled:
			set[i] = true
		}
	}
	addFailFast(r, seeds, set)
	return set, addAllowFailure(r, set)
}

// addProducers adds the steps that create the files again for whose loss steps of the set have failed.
func addProducers(r *ci.Run, set steps) error {
	for _, i := range inheritance.ToRepeat(r, slices.Sorted(maps.Keys(set))) {
		s := r.Steps[i]
		switch {
		case s.State.Terminal():
			set[i] = true
		case s.State != ci.StepPending && s.State != ci.StepBlocked:
			return ci.Errorf(ci.Conflict, "cannot retry run %s: step %s, which must be repeated for lost files, is %s; cancel it or wait until it has finished",
				r.ID, s.ID, s.State)
		}
	}
	return nil
}

// addConditional adds the dependents that were skipped by a condition on a step of the set, as with skip_with.
// With skippedWith, it also adds those that were skipped with a block or an input of the set.
func addConditional(r *ci.Run, set steps, skippedWith bool) {
	dependents := downstream(r, set, false)
	for unread := slices.Collect(maps.Keys(set)); len(unread) > 0; unread = unread[1:] {
		cause := &r.Workflow.Steps[unread[0]]
		for i, s := range r.Steps {
			def := &r.Workflow.Steps[i]
			follows := false
			switch {
			case set[i]:
			case s.Reason == ci.ReasonIfFalse:
				follows = dependents[i] && readsStep(def.If, cause.ID)
			case s.Reason == ci.ReasonSkippedWith && skippedWith:
				follows = (cause.Block != nil && dependents[i]) || slices.Contains(def.Inputs, ci.Input{Step: cause.ID})
			}
			if follows {
				set[i] = true
				unread = append(unread, i)
			}
		}
	}
}

// readsStep may also match a string in the condition, which is then only evaluated again.
func readsStep(condition, id string) bool {
	references := []string{"steps." + id + ".", `steps["` + id + `"]`, "steps['" + id + "']"}
	return slices.ContainsFunc(references, func(reference string) bool { return strings.Contains(condition, reference) })
}

// addNotUploaded adds the dynamic steps that were left out because their uploader, which is in set, had not passed.
// Otherwise the run could pass without steps that the uploader adds again.
func addNotUploaded(r *ci.Run, set steps) {
	missing := map[string]bool{}
	for i, s := range r.Steps { // an uploader precedes its steps
		leftOut := s.State == ci.StepSkipped || s.State == ci.StepNotRun
		if missing[s.ID] && leftOut && s.SkipNote == "" {
			set[i] = true
		}
		upload := r.Workflow.Steps[i].Upload
		if upload == nil || !set[i] || s.State == ci.StepPassed {
			continue
		}
		for _, id := range upload.Steps {
			missing[id] = true
		}
	}
}

// addAllowFailure adds the steps that need one of the set with allow_failure, and all that follow them.
// They have run, or were skipped, for a result that the retry replaces.
func addAllowFailure(r *ci.Run, set steps) error {
	retried := map[string]bool{}
	for i := range set {
		retried[r.Steps[i].ID] = true
	}
	for i := range downstream(r, set, false) {
		retried[r.Steps[i].ID] = set[i] || r.Steps[i].State == ci.StepSkipped
	}
	stale := steps{}
	for i := range r.Steps {
		if slices.ContainsFunc(r.Workflow.Steps[i].AllowFailure, func(id string) bool { return retried[id] }) {
			stale[i] = true
		}
	}
	maps.Copy(stale, downstream(r, stale, true))
	for i, s := range r.Steps {
		switch {
		case !stale[i] || s.State == ci.StepPending || s.SkipNote != "":
		case r.Workflow.Steps[i].NoManualRetry != "" && ran(s):
		case s.State.Terminal() || s.State == ci.StepBlocked:
			set[i] = true
		default:
			return ci.Errorf(ci.Conflict, "cannot retry run %s: step %s, which depends on a retried step, is %s; cancel it or wait until it has finished", r.ID, s.ID, s.State)
		}
	}
	return nil
}

// seeds returns the steps that the caller asked for.
func (o *RetryRun) seeds(r *ci.Run) (steps, error) {
	set := make(steps)
	var named []string
	switch o.Mode {
	case RetryFailed:
		for i, s := range r.Steps {
			if s.State.Failing() || s.State == ci.StepCanceled || s.State == ci.StepNotRun && s.Reason != ci.ReasonUnsupported {
				set[i] = true
			}
		}
		if len(set) == 0 && (!o.Clean || r.EarlierRun == "") {
			return nil, ci.Errorf(ci.Conflict, "cannot retry run %s: none of its steps has failed; name a step to run it again", r.ID)
		}
		return set, nil
	case RetryFrom:
		named = withGroups(r, []string{o.From})
	case RetrySteps:
		named = withGroups(r, o.Steps)
	default:
		return nil, ci.FieldErrorf(ci.Invalid, "mode", "cannot retry run %s in the mode %q: use failed, from or steps", r.ID, o.Mode)
	}
	if len(named) == 0 {
		return nil, ci.FieldErrorf(ci.Invalid, "steps", "cannot retry run %s: no step is named", r.ID)
	}
	for _, id := range named {
		i := stepIndex(r, id)
		if i < 0 {
			return nil, ci.FieldErrorf(ci.NotFound, "step", "run %s has no step %q", r.ID, id)
		}
		s := r.Steps[i]
		if !s.State.Terminal() {
			return nil, ci.Errorf(ci.Conflict, "cannot retry step %s of run %s: it is %s", id, r.ID, s.State)
		}
		if why := r.FileSkip(&r.Workflow.Steps[i]); why != "" {
			return nil, ci.Errorf(ci.Conflict, "cannot retry step %s of run %s: the workflow file leaves it out (%s)", id, r.ID, why)
		}
		set[i] = true
	}
	return set, nil
}

// downstream returns the dependents of the seeds, except finally steps. Unless through is set, it continues only past
// steps that were not run, canceled or skipped: the seeds did not hold back the dependents of a step that ran.
func downstream(r *ci.Run, seeds steps, through bool) steps {
	from := maps.Clone(seeds)
	out := make(steps)
	indexOf := make(map[string]int, len(r.Steps))
	for i, s := range r.Steps {
		indexOf[s.ID] = i
	}
	for grown := true; grown; {
		grown = false
		for i, s := range r.Steps {
			def := &r.Workflow.Steps[i]
			if from[i] || out[i] || def.Finally {
				continue
			}
			follows := slices.ContainsFunc(def.Needs, func(n string) bool { return from[indexOf[n]] })
			if !follows {
				continue
			}
			out[i], grown = true, true
			if through || s.State == ci.StepNotRun || s.State == ci.StepCanceled || s.State == ci.StepSkipped {
				from[i] = true
			}
		}
	}
	return out
}

// allDependents returns the steps that depend on a step in set, directly or not.
func allDependents(r *ci.Run, set steps) steps {
	out := make(steps)
	indexOf := make(map[string]int, len(r.Steps))
	for i, s := range r.Steps {
		indexOf[s.ID] = i
	}
	for grown := true; grown; {
		grown = false
		for i := range r.Steps {
			if out[i] {
				continue
			}
			if slices.ContainsFunc(r.Workflow.Steps[i].Needs, func(n string) bool { return set[indexOf[n]] || out[indexOf[n]] }) {
				out[i], grown = true, true
			}
		}
	}
	return out
}

// addFailFast adds to set the steps that fail_fast canceled, if a seed has failed and set contains every failed step.
func addFailFast(r *ci.Run, seeds, set steps) {
	failed := false
	for i, s := range r.Steps {
		if s.State.Failing() && !set[i] {
			return
		}
		failed = failed || seeds[i] && s.State.Failing()
	}
	if !failed {
		return
	}
	canceled := make(steps)
	for i, s := range r.Steps {
		if s.State == ci.StepCanceled && s.Reason == ci.ReasonFailFast {
			canceled[i], set[i] = true, true
		}
	}
	for i := range downstream(r, canceled, false) {
		if r.Steps[i].State == ci.StepNotRun {
			set[i] = true
		}
	}
}

// addFinally adds to set the finally steps that have already run, because the run will finish again.
func addFinally(r *ci.Run, set steps) error {
	if !hasMainStep(r, set) {
		return nil
	}
	for i, s := range r.Steps {
		if !r.Workflow.Steps[i].Finally || set[i] {
			continue
		}
		switch {
		case s.State == ci.StepPending:
		case !s.State.Terminal():
			return ci.Errorf(ci.Conflict, "cannot open steps of run %s again: it is finishing (%s is %s); try again when it has finished", r.ID, s.ID, s.State)
		case s.State == ci.StepSkipped && s.SkipNote != "": // a user skipped it
		case r.Workflow.Steps[i].NoManualRetry != "" && ran(s):
		default:
			set[i] = true
		}
	}
	return nil
}
