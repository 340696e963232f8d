// Package overrides refuses the parameters and variables of a retry that a run as a whole cannot follow.
// The state decides which steps get them.
package overrides

import (
	"fmt"
	"maps"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// Check refuses values that the run's jobs would ignore, or that belong in another concurrency group.
func Check(r *ci.Run, params, env map[string]string) error {
	if len(env) > 0 && r.Workflow.Actions != nil {
		return ci.FieldErrorf(ci.Invalid, "env", "cannot retry run %s with variables: a GitHub Actions job takes them only from its workflow; "+
			"set an input with --param, or change the file", r.ID)
	}
	if len(params) > 0 && changes(r, params, group) {
		return ci.FieldErrorf(ci.Invalid, "params", "cannot retry run %s with these parameters: they change its concurrency group; start a new run", r.ID)
	}
	// A script reads a parameter from its variable, so setting that has the same effect.
	shadowed := shadowedParams(r, env)
	if len(shadowed) > 0 && changes(r, shadowed, group) {
		return ci.FieldErrorf(ci.Invalid, "env", "cannot retry run %s with these variables: they replace a parameter of its concurrency group; start a new run", r.ID)
	}
	return nil
}

// shadowedParams returns the parameters whose variables env sets, with those values.
func shadowedParams(r *ci.Run, env map[string]string) map[string]string {
	params := map[string]string{}
	for _, p := range r.Workflow.Params {
		value, set := env[ci.ParamEnv(p.Name)]
		if set {
			params[p.Name] = value
		}
	}
	return params
}

// Outdate reports whether a template of the whole run has another value with the parameters of a retried step.
func Outdate(r *ci.Run, template string) bool {
	return changes(r, nil, func(run ci.Run) (string, error) { return expr.Interpolate(template, expr.ForRun(&run, "")) })
}

// changes reports whether render has another result for the parameters of any step, with given on top, than for the run's.
func changes(r *ci.Run, given map[string]string, render func(ci.Run) (string, error)) bool {
	original, err := render(*r)
	if err != nil {
		return true
	}
	seen := map[string]bool{}
	for _, s := range r.Steps {
		key := fmt.Sprintf("%q", s.Override.Params)
		if seen[key] {
			continue
		}
		seen[key] = true
		retried := *r
		retried.Params = map[string]string{}
		maps.Copy(retried.Params, expr.Params(r, s.ID))
		maps.Copy(retried.Params, given)
		text, err := render(retried)
		if err != nil || text != original {
			return true
		}
	}
	return false
}

func group(r ci.Run) (string, error) {
	if r.Workflow.Actions != nil {
		err := actions.Bind(&r, r.Params, nil, "")
		return r.Group, err
	}
	if r.Workflow.Concurrency == nil {
		return "", nil
	}
	return expr.Interpolate(r.Workflow.Concurrency.Group, expr.ForRun(&r, ""))
}
