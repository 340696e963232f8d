package expr

import (
	"fmt"
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/slipway-ci/slipway/shared/ci"
)

// RootVars is the root of a tenant's stored variables. Their names are case-insensitive.
const RootVars = "vars"

// HasVariable reports whether the runs of a workflow have a copy of a stored variable, if it exists.
func HasVariable(w *ci.Workflow, name string) bool {
	return w != nil && (slices.Contains(w.Vars, strings.ToUpper(name)) || slices.Contains(w.Vars, ci.AllNames))
}

// variable records a reference to a stored variable.
func (a *analysis) variable(at ast.Node, r Ref) {
	if _, err := ci.VariableName(r.Name); err != nil {
		a.fail(at, "letters, digits and _, not starting with a digit", "a variable cannot be called %q", ci.Cut(r.Name, maxField))
		return
	}
	a.refs = append(a.refs, r)
}

// markOptional lets the variable that is the left operand of ??, which was just walked, be missing.
func (a *analysis) markOptional(left ast.Node) {
	if x, ok := left.(*ast.BinaryNode); ok && x.Operator == "??" { // vars.A ?? vars.B ?? "c"
		left = x.Right
	}
	if x, ok := left.(*ast.MemberNode); ok && len(a.refs) > 0 {
		if root, chain := flatten(x); root != nil && root.Value == RootVars && len(chain) == 1 {
			a.refs[len(a.refs)-1].Optional = true
		}
	}
}

// variable returns the run's copy of a stored variable, or nil for a missing one that is optional.
func (s Scope) variable(r Ref) (any, error) {
	name := strings.ToUpper(r.Name)
	value, ok := s.run.Vars[name]
	switch {
	case ok:
		return value, nil
	case !HasVariable(s.run.Workflow, name):
		return nil, fmt.Errorf("the run has no copy of the variable %s, because its workflow file does not read it", name)
	case r.Optional:
		return nil, nil
	default:
		return nil, fmt.Errorf("tenant %s had no variable %s when the run was created: add it with `slipway var set %[2]s VALUE` "+
			`and start a new run, or write %s ?? "DEFAULT"`, s.run.Tenant, name, r)
	}
}

// actor returns run.actor: a login on the forge for its events, and otherwise the user or token that started the run.
func actor(run *ci.Run) string {
	t := run.Trigger
	switch {
	case t != nil && t.Login != "":
		return t.Login
	case !run.CreatedBy.Person():
		return ""
	case t != nil && (t.Event == ci.OnPush || t.Event == ci.OnTag || t.Event == ci.OnPullRequest):
		_, login, _ := strings.Cut(run.CreatedBy.Name, "/") // FORGE/LOGIN
		return login
	default:
		return run.CreatedBy.Name
	}
}
