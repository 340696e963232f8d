package spec

import (
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr/suggest"
)

// Select checks the steps that a run is to leave out (skip) or is to have alone
// (only): each must be a step or a group, and none may be in both. Errors are of kind
// ci.Invalid with the field "only" or "skip".
func Select(w *ci.Workflow, only, skip []string) error {
	if most := len(w.Steps); len(only) > most || len(skip) > most {
		return ci.FieldErrorf(ci.Invalid, "only", "cannot run %s: only and skip name %d and %d steps, and it has %d", w.Name, len(only), len(skip), most)
	}
	ids := selectable(w)
	for _, list := range []struct {
		field string
		ids   []string
	}{{"only", only}, {"skip", skip}} {
		for _, id := range list.ids {
			if slices.Contains(ids, id) {
				continue
			}
			hint := suggest.Hint(id, ids)
			if hint != "" {
				hint = ": " + hint
			}
			return ci.FieldErrorf(ci.Invalid, list.field, "cannot run %s: no step has the id %s%s", w.Name, short(id), hint)
		}
	}
	for _, id := range skip {
		if slices.Contains(only, id) {
			return ci.FieldErrorf(ci.Invalid, "skip", "cannot run %s: step %s is both in only and in skip", w.Name, id)
		}
	}
	return nil
}

// selectable returns the ids of a workflow's steps and groups.
func selectable(w *ci.Workflow) []string {
	ids, last := make([]string, 0, len(w.Steps)), ""
	for i := range w.Steps {
		if group := w.Steps[i].Group(); group != "" && group != last {
			ids, last = append(ids, group), group
		}
		ids = append(ids, w.Steps[i].ID)
	}
	return ids
}

// changeFilter reads if_changed, which has the spellings of a path filter under on.
func (p *parser) changeFilter(n *yaml.Node) ci.Filter {
	if n.Kind == yaml.MappingNode && len(n.Content) == 0 {
		p.errorf(n, codeValue, "add an entry or remove the key", "if_changed is empty")
	}
	return p.filter(&mapping{vals: map[string]*yaml.Node{"if_changed": n}}, "if_changed")
}
