package inherit

import "github.com/slipway-ci/slipway/shared/ci"

// otherCombinations returns those ancestors of a matrix combination that have another value for one of its names, if their
// own matrix also has a combination that agrees with it.
func otherCombinations(w *ci.Workflow, self int, ancestors []int) map[int]bool {
	own := w.Steps[self].Variant
	if own == nil {
		return nil
	}
	others := map[int]bool{}
	agrees := map[string]bool{} // by group
	for _, i := range ancestors {
		variant := w.Steps[i].Variant
		if variant == nil {
			continue
		}
		for name, value := range own.Matrix {
			other, has := variant.Matrix[name]
			others[i] = others[i] || (has && other != value)
		}
		agrees[variant.Group] = agrees[variant.Group] || !others[i]
	}
	for i := range others {
		others[i] = others[i] && agrees[w.Steps[i].Variant.Group]
	}
	return others
}

// laterMatrices returns the combinations among some ordered steps, except those of the first matrix.
func laterMatrices(w *ci.Workflow, steps []int) map[int]bool {
	later := map[int]bool{}
	first := ""
	for _, i := range steps {
		variant := w.Steps[i].Variant
		if variant == nil || len(variant.Matrix) == 0 {
			continue
		}
		if first == "" {
			first = variant.Group
		}
		later[i] = variant.Group != first
	}
	return later
}
