package inherit

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// Requires reports whether a step does not start without an inherited version. Only an agent can resolve a key, so the path decides.
func Requires(step *ci.Step, c ci.InheritedCache) bool {
	hasFiles := (c.Result.Name != "" || c.Result.Lost != "") && c.Result.Version != caches.EmptyVersion
	return hasFiles && slices.ContainsFunc(step.AllCaches(), func(spec ci.CacheSpec) bool { return spec.OwnCopy() && spec.Path == c.Result.Path })
}

// Missed returns the inherited versions for whose lack an attempt of a step was rejected.
func Missed(r *ci.Run, step *ci.Step, rejected *ci.Attempt) (missed []ci.InheritedCache) {
	left := Of(r, step, rejected)
	if left == nil {
		return nil
	}
	for _, c := range left.Caches {
		names := func(own ci.CacheResult) bool { return own.Missing == c.Step && own.Name == c.Result.Name }
		if slices.ContainsFunc(rejected.Caches, names) {
			missed = append(missed, c)
		}
	}
	return missed
}

// ToRepeat returns the further steps that a retry of the given ones must repeat, because some of these have failed for lost files.
// They are the producers of those files, and the steps between a producer and a retried step. All are indexes.
func ToRepeat(r *ci.Run, retried []int) (further []int) {
	lost := lossesOf(r, retried)
	if len(lost.versions) == 0 {
		return nil
	}
	g := graphOf(r.Workflow)
	repeats := g.set(retried)
	for unchecked := slices.Clone(retried); len(unchecked) > 0; unchecked = unchecked[1:] {
		for _, i := range lost.stepsBefore(r, g, unchecked[0]) {
			if !repeats[i] {
				repeats[i] = true
				further = append(further, i)
				unchecked = append(unchecked, i)
			}
		}
	}
	return further
}

// losses are the versions that steps have found to be lost, and the hosts that have lost them. Those have probably lost
// the run's other versions too, and a user should not need one retry for each.
type losses struct {
	versions []ci.CacheResult
	hosts    []ci.AgentID
}

func lossesOf(r *ci.Run, steps []int) (lost losses) {
	for _, i := range steps {
		last := r.Steps[i].Last()
		if last == nil || last.Reason != ci.ReasonFilesLost {
			continue
		}
		for _, c := range Missed(r, &r.Workflow.Steps[i], last) {
			lost.versions = append(lost.versions, c.Result)
			if c.Result.Lost == "" { // otherwise the host has never had it
				lost.hosts = append(lost.hosts, c.Agents...)
			}
		}
	}
	return lost
}

// covers reports whether a step would not start for the lack of an inherited version.
func (l losses) covers(step *ci.Step, c ci.InheritedCache) bool {
	hasOtherHolder := slices.ContainsFunc(c.Agents, func(id ci.AgentID) bool { return !slices.Contains(l.hosts, id) })
	isGone := c.Result.Lost != "" || !hasOtherHolder
	return slices.Contains(l.versions, c.Result) || (isGone && Requires(step, c))
}

// stepsBefore returns the ancestors that must run again before a step can start.
func (l losses) stepsBefore(r *ci.Run, g *graph, self int) (steps []int) {
	step := &r.Workflow.Steps[self]
	left := Of(r, step, &ci.Attempt{})
	if left == nil {
		return nil
	}
	gone := slices.DeleteFunc(left.Caches, func(c ci.InheritedCache) bool { return !l.covers(step, c) })
	follows := make([]bool, len(g.needs)) // the ancestor has left such a version, or follows one that has
	for _, i := range g.ancestors(self) {
		last := r.Steps[i].Last()
		isProducer := last != nil && slices.ContainsFunc(gone, func(c ci.InheritedCache) bool { return hasLeft(last, c) })
		follows[i] = isProducer || slices.ContainsFunc(g.needs[i], func(need int) bool { return follows[need] })
		// A step waits only for its own needs, and past skipped steps. A finally step waits for all main steps.
		orders := follows[i] && !step.Finally && r.Steps[i].State != ci.StepSkipped
		if isProducer || orders {
			steps = append(steps, i)
		}
	}
	return steps
}

// hasLeft is also true for a step that has only passed the version on.
func hasLeft(a *ci.Attempt, c ci.InheritedCache) bool {
	return slices.ContainsFunc(a.Caches, func(own ci.CacheResult) bool {
		return own.Name == c.Result.Name && own.Version == c.Result.Version && own.Lost == c.Result.Lost
	})
}
