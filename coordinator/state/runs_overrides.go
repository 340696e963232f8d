package state

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// retryLevel is the level from which overrides outlast a retry, and a retry's idempotency key records its steps.
const retryLevel = 7

// withWaiting returns the steps that get a retry's parameters and variables: those that it opens, and the
// pending steps that wait for them. A finally step waits for all main steps.
func (x *tx) withWaiting(r *ci.Run, opened steps) steps {
	if x.t.level.Level < retryLevel {
		return opened
	}
	set := maps.Clone(opened)
	waiting := map[string][]int{}
	opensMain := hasMainStep(r, opened)
	for i, s := range r.Steps {
		def := &r.Workflow.Steps[i]
		if s.State != ci.StepPending || s.Reuse != nil { // a lookup has fixed the step's inputs
			continue
		}
		if def.Finally && opensMain {
			set[i] = true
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

// overrides returns the parameters and variables of each step in set: the given ones, and those that it inherits.
func (o *RetryRun) overrides(x *tx, r *ci.Run, set steps) (map[int]ci.Override, error) {
	inherits := x.t.level.Level >= retryLevel
	var values []valueInUse
	if inherits {
		values = valuesInUse(r, set)
	}
	given := ci.Override{Params: maps.Clone(o.Params), Env: maps.Clone(o.Env), By: x.actor}
	all := make(map[int]ci.Override, len(set))
	size := 0
	for _, i := range slices.Sorted(maps.Keys(set)) {
		next, err := inherit(r, i, given, values)
		if err != nil {
			return nil, err
		}
		if inherits {
			err = cmp.Or(o.checkCredentials(r, i), checkCleanup(r, i, next))
		}
		if err != nil {
			return nil, err
		}
		size += overrideSize(next)
		all[i] = next
	}
	if size > maxOverrides {
		return nil, ci.FieldErrorf(ci.Invalid, "env", "cannot retry run %s: the variables for %d steps would take %d KiB, the limit is %d; retry fewer steps at a time, or put the values into a file", r.ID, len(set), size>>10, maxOverrides>>10)
	}
	return all, nil
}

// checkCredentials refuses a variable that a secret or an ID token of step i would replace.
func (o *RetryRun) checkCredentials(r *ci.Run, i int) error {
	def := &r.Workflow.Steps[i]
	last := r.Steps[i].Last()
	if last != nil {
		def = def.WithoutSecrets(last.MissingSecrets)
	}
	var names []string
	for _, secret := range def.Secrets {
		names = append(names, secret.Env)
	}
	for _, token := range def.IDTokens {
		names = append(names, token.Env)
	}
	for _, name := range names {
		_, given := o.Env[name]
		if given {
			return ci.FieldErrorf(ci.Invalid, "env", "cannot retry run %s with the variable %s: step %s gets it from a secret or an ID token; "+
				"change the secret or the workflow instead", r.ID, name, def.ID)
		}
	}
	return nil
}

// checkCleanup refuses other parameters for a pending finally step. It runs once, and cannot clean up for two values.
func checkCleanup(r *ci.Run, i int, next ci.Override) error {
	s := r.Steps[i]
	if !r.Workflow.Steps[i].Finally || s.State != ci.StepPending {
		return nil
	}
	if maps.Equal(overlaid(r.Params, s.Override.Params), overlaid(r.Params, next.Params)) {
		return nil
	}
	return ci.FieldErrorf(ci.Conflict, "params", "cannot retry run %s with other parameters: the finally step %s has not run with the current ones; "+
		"repeat them with --param, cancel the run, or wait until it has finished", r.ID, s.ID)
}

// overrideOfAdded returns the override of the count steps that parent adds to its run.
func (x *tx) overrideOfAdded(parent *ci.StepRun, count int) (ci.Override, error) {
	override := parent.Override
	if x.t.level.Level < retryLevel || !hasOverrides(override) {
		return ci.Override{}, nil
	}
	if count*overrideSize(override) > maxOverrides {
		return ci.Override{}, ci.Errorf(ci.Exhausted, "the retry's values for %d added steps exceed %d KiB; put them into a file", count, maxOverrides>>10)
	}
	override.Alone = false
	return override, nil
}

func overrideSize(o ci.Override) int { return sizeOf(o.Params) + sizeOf(o.Env) }

func hasOverrides(o ci.Override) bool { return len(o.Params)+len(o.Env) > 0 }

// overrideWaiting replaces the parameters and variables of a pending step.
func (e *edit) overrideWaiting(i int, next ci.Override) {
	earlier := e.run.Steps[i].Override
	if hasOverrides(earlier) || hasOverrides(next) {
		next.Alone = earlier.Alone
		e.step(i).Override = next
	}
}

// reopenAfterSkip opens steps with the parameters and variables that they would have had if the skipped step had passed.
func (e *edit) reopenAfterSkip(set steps) error {
	inherits := e.x.t.level.Level >= retryLevel
	var values []valueInUse
	if inherits {
		values = valuesInUse(e.run, set)
	}
	size := 0
	for _, i := range slices.Sorted(maps.Keys(set)) {
		earlier := e.run.Steps[i].Override
		earlier.Alone = false
		if !hasOverrides(earlier) {
			earlier.By = ci.Actor{}
		}
		next, err := inherit(e.run, i, earlier, values)
		if err != nil {
			return err
		}
		size += overrideSize(next) - overrideSize(earlier)
		if size > maxOverrides {
			return ci.Errorf(ci.Invalid, "cannot open steps of run %s again: the values of its retries exceed %d KiB; start a new run", e.run.ID, maxOverrides>>10)
		}
		e.reopen(i)
		if inherits {
			e.step(i).Override = next
		}
	}
	return nil
}

// RetriedSteps returns the steps that the retry with an idempotency key opened, or nil if they are not recorded.
func RetriedSteps(v *View, tenant ci.TenantID, key string) []string {
	row, _ := v.t.keys.get(keyID{tenant, key})
	if row.Retried == "" {
		return nil
	}
	return strings.Split(row.Retried, sep)
}
