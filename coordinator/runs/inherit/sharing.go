package inherit

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// isMerged reports whether a later step may combine a step's changes with those of a parallel one. Only agents can
// resolve keys, so all caches with a copy for each step count as one.
func isMerged(w *ci.Workflow, g *graph, self int) bool {
	lacksCopy := func(i int) bool { return !slices.ContainsFunc(w.Steps[i].Caches, ci.CacheSpec.OwnCopy) }
	descendants := g.descendants(self)
	ordered := g.set(slices.Concat(g.ancestors(self), []int{self}, descendants))
	merging := slices.DeleteFunc(descendants, lacksCopy)
	return slices.ContainsFunc(g.ancestors(merging...), func(i int) bool { return !ordered[i] && !lacksCopy(i) })
}

// MustExecute says why a step may not reuse a result, or returns "". A reused step leaves no files. If it is the first
// with a cache that is not shared, its dependents would get those of another run.
func MustExecute(w *ci.Workflow, self int) string {
	for _, own := range w.Steps[self].Caches {
		if !own.OwnCopy() || own.Scope == "step" {
			continue
		}
		uses := func(i int) bool {
			return slices.ContainsFunc(w.Steps[i].Caches, func(c ci.CacheSpec) bool { return c.Key == own.Key && c.Scope == own.Scope })
		}
		g := graphOf(w)
		descendants := g.descendants(self)
		i := slices.IndexFunc(descendants, uses)
		if i >= 0 && !slices.ContainsFunc(g.ancestors(self), uses) {
			return fmt.Sprintf("step %s starts with the files that it leaves in the cache %s", w.Steps[descendants[i]].ID, own.Path)
		}
	}
	return ""
}
