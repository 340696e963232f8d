package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// This file decides which values of earlier retries a reopened step gets.
//
// A value is in use while a result that stays has it. It then reaches every step that had it, and all that follow
// those: their dependents and the finally steps. That result already makes the run count as altered, and the
// value is in its manual input.

// overrideName names a parameter, or an environment variable.
type overrideName struct {
	name     string
	variable bool
}

type overrideValue struct {
	overrideName
	text string
}

type valueInUse struct {
	overrideValue
	holder  *ci.StepRun // a step whose result stays
	owners  []ci.Actor  // the users who have supplied it
	reaches steps
}

func valuesOf(o ci.Override) (values []overrideValue) {
	for _, name := range slices.Sorted(maps.Keys(o.Params)) {
		values = append(values, overrideValue{overrideName{name: name}, o.Params[name]})
	}
	for _, name := range slices.Sorted(maps.Keys(o.Env)) {
		values = append(values, overrideValue{overrideName{name: name, variable: true}, o.Env[name]})
	}
	return values
}

// valuesInUse returns the values that outlast the replacement of some steps' results, in a fixed order.
func valuesInUse(r *ci.Run, replaced steps) (values []valueInUse) {
	had := map[overrideValue][]int{}
	listed := map[overrideValue]bool{}
	for i, s := range r.Steps {
		excluded, _ := exclusionReason(r, &r.Workflow.Steps[i])
		stays := !replaced[i] && s.State != ci.StepNotRun && excluded == ci.ReasonNone
		for _, value := range valuesOf(s.Override) {
			had[value] = append(had[value], i)
			if stays && !listed[value] {
				listed[value] = true
				values = append(values, valueInUse{overrideValue: value, holder: s})
			}
		}
	}
	reach := map[string]steps{} // the values of one retry share their steps
	for n := range values {
		value := &values[n]
		from := had[value.overrideValue]
		key := fmt.Sprint(from)
		if reach[key] == nil {
			reach[key] = withFollowers(r, from)
		}
		value.reaches = reach[key]
		for _, i := range from {
			by := r.Steps[i].Override.By
			if !slices.Contains(value.owners, by) {
				value.owners = append(value.owners, by)
			}
		}
	}
	return values
}

// withFollowers returns some steps and all that run after them.
func withFollowers(r *ci.Run, from []int) steps {
	set := steps{}
	for _, i := range from {
		set[i] = true
	}
	maps.Copy(set, allDependents(r, set))
	if !hasMainStep(r, set) {
		return set
	}
	for i := range r.Steps {
		if r.Workflow.Steps[i].Finally {
			set[i] = true
		}
	}
	return set
}

func hasMainStep(r *ci.Run, set steps) bool {
	for i := range set {
		if !r.Workflow.Steps[i].Finally {
			return true
		}
	}
	return false
}

// inherit adds to given the values with other names that reach step i. It refuses two values for one name, and another
// user's variable: that may be a credential, and Override.By can read it in a shell. By defaults to the values' owner.
func inherit(r *ci.Run, i int, given ci.Override, values []valueInUse) (ci.Override, error) {
	params := map[string]string{}
	env := map[string]string{}
	holders := map[overrideName]string{}
	for _, value := range values {
		_, isGiven := given.Params[value.name]
		inherited := params
		flag := "--param"
		if value.variable {
			_, isGiven = given.Env[value.name]
			inherited = env
			flag = "--env"
		}
		if isGiven || !value.reaches[i] {
			continue
		}
		other := holders[value.overrideName]
		if other != "" {
			return given, ci.Errorf(ci.Conflict, "cannot open step %s of run %s again: steps %s and %s were retried with different values of %s; "+
				"retry with %s to choose one", r.Steps[i].ID, r.ID, other, value.holder.ID, value.name, flag)
		}
		owner := value.holder.Override.By
		given.By = cmp.Or(given.By, owner)
		if value.variable && !slices.Contains(value.owners, given.By) {
			return given, ci.FieldErrorf(ci.Conflict, "env", "cannot open step %s of run %s again: %s set the variable %s for step %s; "+
				"retry with --env to set it, or retry that step too", r.Steps[i].ID, r.ID, owner.Name, value.name, value.holder.ID)
		}
		holders[value.overrideName] = value.holder.ID
		inherited[value.name] = value.text
	}
	given.Params = overlaid(params, given.Params)
	given.Env = overlaid(env, given.Env)
	return given, nil
}

// overlaid returns base with the entries of top, and changes neither.
func overlaid(base, top map[string]string) map[string]string {
	if len(base) == 0 {
		return top
	}
	all := maps.Clone(base)
	maps.Copy(all, top)
	return all
}
