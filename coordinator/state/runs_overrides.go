package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// retryLevel is the level from which overrides outlast a retry, and a retry's idempotency key records its steps.
const retryLevel = 7

// withWaiting returns the steps that get a retry's parameters and variables: those that it opens, and the
// pending steps that wait for them.
func (x *tx) withWaiting(r *ci.Run, opened steps) steps {
	if x.t.level.Level < retryLevel {
		return opened
	}
	set := maps.Clone(opened)
	waiting := map[string][]int{}
	for i, s := range r.Steps {
		def := &r.Workflow.Steps[i]
		if s.State != ci.StepPending || def.Finally || s.Reuse != nil { // a lookup has fixed the step's inputs
			continue
		}
		for _, need := range def.Needs {
			waiting[need] = append(waiting[need], i)
		}
	}
	todo := slices.Sorted(maps.Keys(opened))
	for n := 0; n < len(todo); n++ {
		for _, i := range waiting[r.Steps[todo[n]].ID] {
			if !set[i] {
				set[i] = true
				todo = append(todo, i)
			}
		}
	}
	return set
}

// valuesInUse maps a name and its value to a step that has them.
type valuesInUse map[[2]string]string

func (u valuesInUse) add(step string, values map[string]string) {
	for name, value := range values {
		u[[2]string{name, value}] = step
	}
}

// merge returns the given values, and the earlier ones with other names that are in use.
func (u valuesInUse) merge(earlier, given map[string]string) map[string]string {
	kept := maps.Clone(earlier)
	maps.DeleteFunc(kept, func(name, value string) bool { return u[[2]string{name, value}] == "" })
	if len(kept) == 0 {
		return given
	}
	maps.Copy(kept, given)
	return kept
}

// overrides returns the parameters and variables of each step in set.
//
// A step keeps a value of an earlier retry while another step's result has it too, so that the run does not
// mix two values. That step already makes the run count as altered, and the value is in its manual input.
// Results that depend on a step in set do not count, because the retry outdates them.
func (o *RetryRun) overrides(x *tx, r *ci.Run, set steps) (map[int]ci.Override, error) {
	params := valuesInUse{}
	env := valuesInUse{}
	after := allDependents(r, set)
	for i, s := range r.Steps {
		stays := !set[i] && !after[i] && s.State != ci.StepNotRun
		if stays && x.t.level.Level >= retryLevel {
			params.add(s.ID, s.Override.Params)
			env.add(s.ID, s.Override.Env)
		}
	}
	given := ci.Override{Params: maps.Clone(o.Params), Env: maps.Clone(o.Env)}
	all := make(map[int]ci.Override, len(set))
	size := 0
	for _, i := range slices.Sorted(maps.Keys(set)) {
		earlier := r.Steps[i].Override
		next := ci.Override{Params: params.merge(earlier.Params, given.Params), Env: env.merge(earlier.Env, given.Env), By: x.actor}
		// Variables may be credentials, and Override.By can read them in a shell.
		for _, name := range slices.Sorted(maps.Keys(next.Env)) {
			_, isGiven := given.Env[name]
			if !isGiven && earlier.By != x.actor {
				return nil, ci.FieldErrorf(ci.Conflict, "env", "cannot retry step %s of run %s: %s set the variable %s for it and for step %s; "+
					"set it with --env, or retry both steps", r.Steps[i].ID, r.ID, earlier.By.Name, name, env[[2]string{name, next.Env[name]}])
			}
		}
		size += sizeOf(next.Params) + sizeOf(next.Env)
		all[i] = next
	}
	if size > maxOverrides {
		return nil, ci.FieldErrorf(ci.Invalid, "env", "cannot retry run %s: the variables for %d steps would take %d KiB, the limit is %d; retry fewer steps at a time, or put the values into a file", r.ID, len(set), size>>10, maxOverrides>>10)
	}
	return all, nil
}

func hasOverrides(o ci.Override) bool { return len(o.Params)+len(o.Env) > 0 }

// overrideWaiting replaces the parameters and variables of a pending step.
func (e *edit) overrideWaiting(i int, next ci.Override) {
	earlier := e.run.Steps[i].Override
	if hasOverrides(earlier) || hasOverrides(next) {
		next.Alone = earlier.Alone
		e.step(i).Override = next
	}
}

// reopenAfterSkip opens a step with the parameters and variables that it would have had if the skipped step had passed.
func (e *edit) reopenAfterSkip(i int) {
	earlier := e.run.Steps[i].Override
	e.reopen(i)
	if e.x.t.level.Level >= retryLevel && hasOverrides(earlier) {
		earlier.Alone = false
		e.step(i).Override = earlier
	}
}

// RetriedSteps returns the steps that the retry with an idempotency key opened, or nil if they are not recorded.
func RetriedSteps(v *View, tenant ci.TenantID, key string) []string {
	row, _ := v.t.keys.get(keyID{tenant, key})
	if row.Retried == "" {
		return nil
	}
	return strings.Split(row.Retried, sep)
}
