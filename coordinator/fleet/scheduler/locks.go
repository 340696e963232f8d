package scheduler

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// An agent gives an exclusive cache to one step at a time. The scheduler mirrors that lock, so that
// a step does not occupy a slot on the holder's host while it could run on another.

// cacheLockRule refuses a host on which the step would wait for an exclusive cache.
type cacheLockRule struct{}

func (cacheLockRule) key(n *Need) string {
	if len(n.exclusive) == 0 {
		return ""
	}
	return fmt.Sprintf("%#v", n.exclusive)
}

func (cacheLockRule) refuses(f *Fleet, n *Need, h *Host) bool { return f.locks.blocks(n, h.Agent.ID) }

func (cacheLockRule) explain(_ *survey, h *Host) WhyNot {
	return WhyNot{
		Code:    ci.WaitCache,
		Message: fmt.Sprintf("another step uses its exclusive cache on agent %s, and no other matching agent has capacity", h.Agent.Name),
		Detail:  "it starts on the first agent on which both are free",
	}
}

func (cacheLockRule) unchanged(last, next *request) bool { return last.commit == next.commit }

// lockIndex has the steps that hold or await exclusive caches on each agent.
type lockIndex struct {
	holders map[hostLock][]*holder
	byStep  map[stepKey]*holder
}

type hostLock struct {
	agent ci.AgentID
	cache cacheName
}

type holder struct {
	agent  ci.AgentID
	caches []cacheName
	commit string
}

func newLockIndex() *lockIndex {
	return &lockIndex{holders: map[hostLock][]*holder{}, byStep: map[stepKey]*holder{}}
}

// exclusiveOf returns the names of the exclusive caches among uses.
func exclusiveOf(uses []cacheUse) (names []cacheName) {
	for _, use := range uses {
		if use.exclusive {
			names = append(names, use.name)
		}
	}
	return names
}

// blocks reports whether the step would wait for a cache on the agent. Only agents resolve hash(),
// so such a key may differ between commits. One more step may then try, as a last resort.
func (x *lockIndex) blocks(n *Need, agent ci.AgentID) bool {
	for _, cache := range n.exclusive {
		holders := x.holders[hostLock{agent, cache}]
		if len(holders) == 0 {
			continue
		}
		mayDiffer := hasHash(cache.key) && holders[0].commit != n.commit
		if len(holders) > 1 || !mayDiffer {
			return true
		}
	}
	return false
}

func hasHash(key string) bool {
	without, _ := expr.ResolveHashes(key, func([]string) (string, error) { return "", nil })
	return without != key
}

// mayBlock reports whether a step on the agent holds a cache that may be one of this step's.
func (x *lockIndex) mayBlock(n *Need, agent ci.AgentID) bool {
	return slices.ContainsFunc(n.exclusive, func(cache cacheName) bool { return len(x.holders[hostLock{agent, cache}]) > 0 })
}

func (x *lockIndex) hold(step stepKey, h *holder) {
	if len(h.caches) == 0 {
		return
	}
	x.byStep[step] = h
	for _, cache := range h.caches {
		lock := hostLock{h.agent, cache}
		x.holders[lock] = append(x.holders[lock], h)
	}
}

// release drops a step's cache locks, and makes the next pass try their host again.
func (t *planner) release(step stepKey) {
	x := t.locks
	h := x.byStep[step]
	if h == nil {
		return
	}
	delete(x.byStep, step)
	for _, cache := range h.caches {
		lock := hostLock{h.agent, cache}
		x.holders[lock] = slices.DeleteFunc(x.holders[lock], func(other *holder) bool { return other == h })
		if len(x.holders[lock]) == 0 {
			delete(x.holders, lock)
		}
	}
	t.fleet.markImproved(h.agent)
}

// syncLocks records whether a step's last attempt holds exclusive caches. It holds them from its assignment
// until its process exits.
func (t *planner) syncLocks(r *ci.Run, def *ci.Step, a *ci.Attempt) {
	if !slices.ContainsFunc(def.Caches, isExclusive) {
		return
	}
	step := stepKey{r.ID, def.ID}
	holds := a != nil && a.State >= ci.AttemptAssigned && a.State < ci.AttemptReporting
	if h := t.locks.byStep[step]; h != nil && holds && h.agent == a.Agent {
		return
	}
	t.release(step)
	if holds {
		t.locks.hold(step, &holder{agent: a.Agent, caches: exclusiveOf(cachesOf(r, def, a)), commit: commitOf(r)})
	}
}

func isExclusive(c ci.CacheSpec) bool { return c.Mode == "exclusive" }

// commitOf names the files from which a run's hashes are computed.
func commitOf(r *ci.Run) string { return r.Source.SHA + r.Source.Archive }
