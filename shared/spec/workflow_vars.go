package spec

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// noteVariable adds the stored variable that a reference reads to the workflow's. A run copies its
// variables when it is created, so uploaded steps can read only those of the workflow file.
func noteVariable(p *parser, u use, r expr.Ref) {
	if p.extended != nil {
		checkCopied(p, p.extended, u, r)
	}
	p.w.Vars = withVariables(p.w.Vars, strings.ToUpper(r.Name))
}

// checkCopied refuses a reference to a variable of which the runs of w have no copy.
func checkCopied(p *parser, w *ci.Workflow, u use, r expr.Ref) {
	if !expr.HasVariable(w, r.Name) {
		p.useError(u, r.Off, codeExpr, "read it in that workflow too, for example under env",
			"%s: the run has no copy of %s, because workflow %s does not read it", u.what, r, w.Name)
	}
}

// withVariables returns a sorted list with more names. It does not change the list.
func withVariables(list []string, names ...string) []string {
	for _, name := range names {
		if i, found := slices.BinarySearch(list, name); !found {
			list = slices.Insert(slices.Clone(list), i, name)
		}
	}
	return list
}
