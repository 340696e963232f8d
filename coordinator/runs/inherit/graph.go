package inherit

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// graph has the dependencies of a workflow's steps, by their indexes.
type graph struct {
	index map[string]int
	needs [][]int // a finally step also needs all main steps
	// order is that of the file, except that each step follows its dependencies.
	order []int
}

func graphOf(w *ci.Workflow) *graph {
	g := &graph{index: make(map[string]int, len(w.Steps)), needs: make([][]int, len(w.Steps))}
	var main []int
	for i := range w.Steps {
		g.index[w.Steps[i].ID] = i
		if !w.Steps[i].Finally {
			main = append(main, i)
		}
	}
	for i := range w.Steps {
		if w.Steps[i].Finally {
			g.needs[i] = slices.Clone(main)
		}
		for _, id := range w.Steps[i].Needs {
			g.needs[i] = append(g.needs[i], g.index[id])
		}
		slices.Sort(g.needs[i])
	}
	visited := make([]bool, len(w.Steps))
	for i := range w.Steps {
		g.visit(i, visited)
	}
	return g
}

func (g *graph) visit(step int, visited []bool) {
	if visited[step] {
		return
	}
	visited[step] = true
	for _, need := range g.needs[step] {
		g.visit(need, visited)
	}
	g.order = append(g.order, step)
}

// ancestors returns the steps that any of the given ones follows, directly or not, in order.
func (g *graph) ancestors(steps ...int) []int {
	given := g.set(steps)
	needed := make([]bool, len(g.needs))
	for _, i := range slices.Backward(g.order) {
		if !given[i] && !needed[i] {
			continue
		}
		for _, need := range g.needs[i] {
			needed[need] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(g.order), func(i int) bool { return !needed[i] })
}

// descendants returns the steps that follow a step, directly or not.
func (g *graph) descendants(step int) (found []int) {
	follows := make([]bool, len(g.needs))
	for _, i := range g.order {
		follows[i] = slices.ContainsFunc(g.needs[i], func(need int) bool { return need == step || follows[need] })
		if follows[i] {
			found = append(found, i)
		}
	}
	return found
}

func (g *graph) set(steps []int) []bool {
	has := make([]bool, len(g.needs))
	for _, i := range steps {
		has[i] = true
	}
	return has
}
