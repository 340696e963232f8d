// Package inherit derives what a step starts with from the results of its ancestors, and how long those results
// are needed. The scheduler, assignments, transfers and debug runs all use it. agent/runs/cache/DESIGN.md has the rules.
package inherit

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// Of returns the inheritance of a step's attempt, or nil for a step that can inherit nothing. Attempts that were
// assigned after it do not count.
func Of(r *ci.Run, step *ci.Step, attempt *ci.Attempt) *ci.Inheritance {
	if r.Debug != nil {
		return r.Debug.Inheritance
	}
	// In a try, the agent also gives process steps and those with docker: raw a socket that passes on images.
	inTry := r.Try != nil && step.Actions == nil
	usesImages := inTry || (mayUseImages(step) && hasImages(r.Workflow))
	if !hasCaches(step) && !usesImages {
		return nil
	}
	g := graphOf(r.Workflow)
	self := g.index[step.ID]
	h := history{run: r, graph: g, ancestors: g.ancestors(self), results: map[int]*ci.Attempt{}}
	out := &ci.Inheritance{Run: r.ID, Followed: len(g.descendants(self)) > 0}
	if usesImages {
		out.Images = h.images(attempt)
	}
	if !hasCaches(step) {
		return out
	}
	out.Merged = isMerged(r.Workflow, g, self)
	for _, i := range h.ancestors {
		result := resultBefore(r.Steps[i], attempt)
		if result != nil && hasCaches(&r.Workflow.Steps[i]) {
			h.results[i] = result
			out.Writers = append(out.Writers, result.ID)
		}
	}
	if step.Workspace != "" {
		h.unrelated = otherCombinations(r.Workflow, self, h.ancestors)
		h.partial = laterMatrices(r.Workflow, h.ancestors)
	}
	out.Caches = h.caches()
	return out
}

func hasCaches(step *ci.Step) bool { return len(step.Caches) > 0 || step.Workspace != "" }

// Lineage returns a step and the steps that it follows, directly or not.
func Lineage(w *ci.Workflow, step string) []*ci.Step {
	g := graphOf(w)
	all := []*ci.Step{w.Step(step)}
	for _, i := range g.ancestors(g.index[step]) {
		all = append(all, &w.Steps[i])
	}
	return all
}

// Followers returns a step and the steps that follow it, directly or not.
func Followers(w *ci.Workflow, step string) []*ci.Step {
	g := graphOf(w)
	all := []*ci.Step{w.Step(step)}
	for _, i := range g.descendants(g.index[step]) {
		all = append(all, &w.Steps[i])
	}
	return all
}

// HasSecrets reports whether a step's workspace may contain a secret. A step that has masked a value counts as having had one.
func HasSecrets(r *ci.Run, step string) bool {
	masked := func(a *ci.Attempt) bool { return a.WorkspaceResult() != nil && a.WorkspaceResult().Masked }
	return slices.ContainsFunc(Lineage(r.Workflow, step), func(s *ci.Step) bool {
		return s.ReceivesSecrets() || slices.ContainsFunc(r.Step(s.ID).Attempts, masked)
	})
}

// SeesSecrets reports whether a step receives a secret, or may find one in its workspace.
func SeesSecrets(r *ci.Run, step string) bool {
	def := r.Workflow.Step(step)
	return def.ReceivesSecrets() || (def.Workspace != "" && HasSecrets(r, step))
}

// resultBefore returns the attempt of a step that another attempt follows, or nil if the step has left nothing.
func resultBefore(s *ci.StepRun, other *ci.Attempt) *ci.Attempt {
	last := s.Last()
	retriedSince := last != nil && other.Fence != 0 && (last.Fence == 0 || last.Fence > other.Fence)
	if retriedSince && last.Reused == nil {
		last = nil
		for _, a := range s.Attempts {
			if a.Fence != 0 && a.Fence < other.Fence {
				last = a
			}
		}
	}
	// A step can start during the retry of an indirect ancestor, and must not take that for one without files.
	if last != nil && last.Generation > 1 && last.Generation == s.Generation && !s.State.Terminal() {
		last = lastOfEarlierGeneration(s)
	}
	if last == nil || last.Reused != nil || s.State == ci.StepSkipped {
		return nil
	}
	return last
}

func lastOfEarlierGeneration(s *ci.StepRun) *ci.Attempt {
	for _, a := range slices.Backward(s.Attempts) {
		if a.Generation < s.Generation {
			return a
		}
	}
	return nil
}

// history has the results of one step's ancestors.
type history struct {
	run       *ci.Run
	graph     *graph
	ancestors []int
	results   map[int]*ci.Attempt
	// unrelated has the ancestors whose workspaces the step does not continue, and partial those that may lack an ancestor's.
	unrelated, partial map[int]bool
}

// version identifies what a step has left in a cache. Each lost version is a different one.
type version struct{ name, id string }

func versionOf(c *ci.CacheResult, a *ci.Attempt) version {
	return version{cmp.Or(c.Name, c.Path), cmp.Or(c.Version, string(a.ID))}
}

// left returns the results in which an ancestor has left something.
func (h history) left(step int) (left []ci.CacheResult) {
	a := h.results[step]
	def := &h.run.Workflow.Steps[step]
	if a == nil {
		return nil
	}
	if a.LacksCacheResults(def) {
		for _, spec := range def.Caches {
			left = append(left, ci.CacheResult{Path: spec.Path})
		}
	}
	if def.LeavesWorkspace() && a.Decided() == ci.AttemptSucceeded && a.WorkspaceResult() == nil {
		left = append(left, ci.CacheResult{Path: ci.WorkspaceCachePath, Lost: "its agent has not reported them"})
	}
	for _, c := range a.Caches {
		if c.Version != "" || c.Lost != "" {
			c.Origin = ""
			c.Warning = ""
			c.Replaces = c.Replaces && (c.Path != ci.WorkspaceCachePath || !h.partial[step])
			left = append(left, c)
		}
	}
	if h.unrelated[step] {
		return slices.DeleteFunc(left, func(c ci.CacheResult) bool { return c.Path == ci.WorkspaceCachePath })
	}
	return left
}

// caches returns each version that no other replaces, with the first step that has left it.
func (h history) caches() (found []ci.InheritedCache) {
	replaced := h.replaced()
	position := map[version]int{}
	for _, i := range h.ancestors {
		a := h.results[i]
		for _, c := range h.left(i) {
			v := versionOf(&c, a)
			if replaced[v] {
				continue
			}
			_, seen := position[v]
			if !seen {
				position[v] = len(found)
				found = append(found, ci.InheritedCache{
					Result: c, Step: h.run.Steps[i].ID, Host: cmp.Or(a.AgentName, string(a.Agent)), Platform: a.HostPlatform(),
				})
			}
			inherited := &found[position[v]]
			if !slices.Contains(inherited.Agents, a.Agent) {
				inherited.Agents = append(inherited.Agents, a.Agent)
			}
		}
	}
	return found
}

// replaced returns the versions that a later ancestor has started from and replaced. It compares fences, because
// a step can be retried after its dependents.
func (h history) replaced() map[version]bool {
	type replacement struct {
		fence uint64
		by    version
	}
	replaced := map[version]bool{}
	latest := map[int]map[string]replacement{} // for each step and cache, among the step's descendants
	for _, i := range h.ancestors {
		latest[i] = map[string]replacement{}
	}
	for _, i := range slices.Backward(h.ancestors) {
		a := h.results[i]
		for _, c := range h.left(i) {
			v := versionOf(&c, a)
			later := latest[i][v.name]
			switch {
			case later.fence > a.Fence && later.by != v:
				replaced[v] = true
			case later.fence < a.Fence && c.Replaces:
				latest[i][v.name] = replacement{a.Fence, v}
			}
		}
		for _, need := range h.graph.needs[i] {
			for name, later := range latest[i] {
				if later.fence > latest[need][name].fence {
					latest[need][name] = later
				}
			}
		}
	}
	return replaced
}

// NeedOf says which steps may still start from what a step has left. awaited means that the run cannot pass
// without such a step.
func NeedOf(r *ci.Run, step string) (need caches.Need, awaited bool) {
	g := graphOf(r.Workflow)
	self, ok := g.index[step]
	if !ok {
		return caches.Unknown, false
	}
	used := false
	leavesImages := r.Workflow.Steps[self].PassesImages()
	for _, i := range g.descendants(self) {
		state := r.Steps[i].State
		def := &r.Workflow.Steps[i]
		inherits := hasCaches(def) || (leavesImages && mayUseImages(def))
		// Any unfinished step may upload steps that inherit.
		if inherits || !state.Terminal() {
			used = true
			awaited = awaited || state != ci.StepPassed
		}
	}
	switch {
	case !used && r.Steps[self].State.Terminal():
		return caches.Unneeded, false
	case !r.State.Terminal():
		return caches.Pending, awaited
	case awaited && r.State != ci.RunPassed && r.Reason != ci.ReasonSuperseded:
		return caches.ForRetry, true
	default:
		return caches.ForRerun, false
	}
}
