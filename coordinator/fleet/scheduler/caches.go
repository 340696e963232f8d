package scheduler

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	// maxCacheHolders is how many agents are remembered for each cache.
	maxCacheHolders = 16
	// cacheHistoryRuns is how many recent runs a member reads at startup to find out which agents have
	// caches.
	cacheHistoryRuns = 500
)

// cacheName identifies a cache as far as a coordinator can. Only agents resolve hash(), so keys
// that differ in nothing but a hash have the same name.
type cacheName struct {
	tenant   ci.TenantID
	trust    ci.Trust
	fork     string // the pull request of an untrusted run, or the service and environment of a promotion
	workflow ci.WorkflowID
	step     string // set, like workflow, only if the cache's scope includes it
	key      string
	prefix   bool // key is a restore prefix
	engine   bool // the layer cache of a private engine; key is the run ID if the run has its own engine
}

// cacheIndex lists the agents on which steps with a cache have passed, the latest first. It is
// a preference only: an agent may have evicted the cache since.
type cacheIndex map[cacheName][]ci.AgentID

// cacheUse is one cache of a step.
type cacheUse struct {
	name      cacheName
	restore   []cacheName
	exclusive bool
}

// cachesOf returns the caches of a step's attempt.
func cachesOf(r *ci.Run, step *ci.Step, a *ci.Attempt) []cacheUse {
	specs, err := expr.RenderCaches(r, step)
	if err != nil {
		return nil // the step has no preference
	}
	var uses []cacheUse
	if step.MayUsePrivateEngine() {
		name := cacheName{tenant: r.Tenant, trust: r.Trust, engine: true}
		if r.Trust == ci.TrustProtected {
			name.workflow.Repo = r.Source.Repo
		}
		if r.HasOwnEngine() {
			name.key = string(r.ID)
		}
		uses = append(uses, cacheUse{name: name})
	}
	trust := a.Trust
	if a.State == ci.AttemptQueued {
		trust = r.Trust // an attempt's trust is set when it is assigned
	}
	for _, c := range specs {
		use := cacheUse{name: cacheName{tenant: r.Tenant, trust: trust, key: c.Key}, exclusive: isExclusive(c)}
		if trust == ci.TrustUntrusted {
			use.name.fork = r.Source.Repo + " " + r.Source.Ref
		}
		if p := r.Promotion(); p != nil {
			use.name.fork = p.Service + " " + r.Environment
		}
		if c.Scope != "tenant" {
			use.name.workflow = r.ForReading().WorkflowID()
		}
		if c.Scope == "step" {
			use.name.step = step.ID
		}
		for _, prefix := range c.Restore {
			name := use.name
			name.key, name.prefix = prefix, true
			use.restore = append(use.restore, name)
		}
		uses = append(uses, use)
	}
	return uses
}

// add records that an agent has these caches.
func (x cacheIndex) add(uses []cacheUse, agent ci.AgentID) {
	if len(x) >= maxIndexEntries {
		clear(x)
	}
	for _, use := range uses {
		x.put(use.name, agent)
		for _, prefix := range use.restore {
			if strings.HasPrefix(use.name.key, prefix.key) {
				x.put(prefix, agent)
			}
		}
	}
}

func (x cacheIndex) put(name cacheName, agent ci.AgentID) {
	others := slices.DeleteFunc(x[name], func(a ci.AgentID) bool { return a == agent })
	x[name] = slices.Insert(others[:min(len(others), maxCacheHolders-1)], 0, agent)
}

// scores rates the agents for a step: 2 for each cache with its key, and 1 for each cache that
// the agent can restore from a prefix.
func (x cacheIndex) scores(uses []cacheUse) map[ci.AgentID]int {
	if len(uses) == 0 {
		return nil
	}
	total := map[ci.AgentID]int{}
	for _, use := range uses {
		best := map[ci.AgentID]int{}
		for _, prefix := range use.restore {
			for _, agent := range x[prefix] {
				best[agent] = 1
			}
		}
		for _, agent := range x[use.name] {
			best[agent] = 2
		}
		for agent, score := range best {
			total[agent] += score
		}
	}
	return total
}

// loadRecent indexes the latest runs, so that the preference survives a restart.
func (x cacheIndex) loadRecent(v *state.View) {
	var runs []*ci.Run
	v.RunsDesc("", func(r *ci.Run) bool {
		runs = append(runs, r)
		return len(runs) < cacheHistoryRuns
	})
	for _, r := range slices.Backward(runs) {
		for i, s := range r.Steps {
			if a := s.Last(); a != nil && a.State == ci.AttemptSucceeded && a.Reused == nil {
				x.add(cachesOf(r, &r.Workflow.Steps[i], a), a.Agent)
			}
		}
	}
}
