package state

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

func init() { addOp[ChooseCacheStart](8) }

// ChooseCacheStart stores the version of a cache that a run's parallel steps start from, unless the run has one.
// The proposer must read the result from the steps' CacheStarts.
type ChooseCacheStart struct {
	Run     ci.RunID
	Step    string
	Attempt ci.AttemptID
	Start   ci.CacheResult
}

// Name returns "step.cache_start".
func (*ChooseCacheStart) Name() string { return "step.cache_start" }

func (o *ChooseCacheStart) apply(x *tx) error {
	r, i, j, err := x.attempt(o.Run, o.Step, o.Attempt)
	if err != nil {
		return err
	}
	at := r.Steps[i].Attempts[j]
	switch {
	case caches.StartOf(r, o.Start) != nil:
		return nil
	case !held(at):
		return ci.Errorf(ci.Conflict, "attempt %d of step %s is no longer running", at.Number, o.Step)
	case len(r.Steps[i].CacheStarts) >= caches.MaxResults:
		return ci.Errorf(ci.Invalid, "step %s has more than %d caches", o.Step, caches.MaxResults)
	}
	start := ci.InheritedCache{
		Result: ci.CacheResult{Name: o.Start.Name, Generation: o.Start.Generation, Version: o.Start.Version, Restored: o.Start.Restored},
		Step:   o.Step, Host: cmp.Or(at.AgentName, string(at.Agent)), Agents: []ci.AgentID{at.Agent},
	}
	e := x.edit(r)
	e.step(i).CacheStarts = append(slices.Clone(r.Steps[i].CacheStarts), start)
	e.save()
	return nil
}
