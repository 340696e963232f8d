// Package search finds runs by the words of their commit, branch and name, archived runs included.
// Each coordinator derives the index from its own state, for a tenant when it is first searched.
package search

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Store is the replicated state.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Index searches the runs of a store. It is safe for concurrent use, and costs nothing until the first search.
type Index struct {
	store Store

	mu      sync.Mutex
	watcher *state.Watcher
	tenants map[ci.TenantID]*signatures
	indexed map[ci.RunID]struct{}
	words   []word // a buffer
}

// New returns the index of a store.
func New(store Store) *Index { return &Index{store: store} }

// Close frees the index. A later search builds it again.
func (x *Index) Close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.watcher != nil {
		x.watcher.Close()
	}
	x.watcher, x.tenants, x.indexed = nil, nil, nil
}

// Runs returns up to limit matching runs of the tenants, newest first. If the query is a run's name, that run leads.
func (x *Index) Runs(tenants []ci.TenantID, q Query, limit int) []*state.RunSummary {
	found := x.find(tenants, q.terms, limit, func(s *state.RunSummary) bool {
		x.words = appendRunWords(x.words[:0], s)
		return q.matches(x.words)
	})
	if workflow, number, ok := ci.ParseRunName(q.text); ok {
		found = slices.DeleteFunc(found, func(s *state.RunSummary) bool { return s.Workflow == workflow && s.Number == number })
		found = append(x.Named(tenants, workflow, number), found...)
	}
	return found[:min(len(found), limit)]
}

// Named returns the run with a workflow's number in each of the tenants that has one.
func (x *Index) Named(tenants []ci.TenantID, workflow string, number int) []*state.RunSummary {
	return x.find(tenants, []string{nameTerm(workflow, number)}, 1, func(s *state.RunSummary) bool {
		return s.Workflow == workflow && s.Number == number
	})
}

// WithShortID returns up to two runs of each tenant whose ID ends with the given 8 characters.
func (x *Index) WithShortID(tenants []ci.TenantID, short string) []*state.RunSummary {
	if len(short) != shortID || len(tenants) == 0 {
		return nil
	}
	return x.find(tenants, []string{short}, 2, func(s *state.RunSummary) bool { return strings.HasSuffix(string(s.ID), short) })
}

// find returns up to limit runs of each tenant, newest first. The signatures only propose
// candidates: matches decides, on the run as the state has it now. It is called with the lock held.
func (x *Index) find(tenants []ci.TenantID, terms []string, limit int, matches func(*state.RunSummary) bool) (found []*state.RunSummary) {
	x.mu.Lock()
	defer x.mu.Unlock()
	runs := x.catchUp()
	for _, tenant := range tenants {
		full := len(found) + limit
		x.signaturesOf(runs, tenant).candidates(terms, func(id ci.RunID) bool {
			if s := runs.Get(tenant, id); s != nil && matches(s) {
				found = append(found, s)
			}
			return len(found) < full
		})
	}
	slices.SortFunc(found, func(a, b *state.RunSummary) int { return cmp.Compare(b.ID, a.ID) })
	return found
}

// catchUp adds the runs that were created since the last search, and returns a view that has them.
func (x *Index) catchUp() state.Summaries {
	if x.watcher == nil {
		x.watcher = x.store.Watch()
	}
	changes := x.watcher.Changed()
	v := x.store.View()
	runs := state.SummariesOf(v)
	// A signature cannot be removed, so the index starts again when a fifth of it is of forgotten runs.
	if changes.All || len(x.indexed) > runs.Len()+runs.Len()/4 {
		x.tenants, x.indexed = map[ci.TenantID]*signatures{}, map[ci.RunID]struct{}{}
	}
	for _, id := range changes.Runs {
		if _, ok := x.indexed[id]; ok {
			continue
		}
		if r := v.Run(id); r != nil {
			x.add(runs.Get(r.Tenant, id))
			continue
		}
		for tenant := range x.tenants { // it has been archived already
			if s := runs.Get(tenant, id); s != nil {
				x.add(s)
			}
		}
	}
	return runs
}

// add indexes a run if its tenant has been searched.
func (x *Index) add(s *state.RunSummary) {
	if signatures := x.tenants[s.Tenant]; signatures != nil {
		x.words = appendRunWords(x.words[:0], s)
		signatures.add(s.ID, x.words)
		x.indexed[s.ID] = struct{}{}
	}
}

func (x *Index) signaturesOf(runs state.Summaries, tenant ci.TenantID) *signatures {
	if s := x.tenants[tenant]; s != nil {
		return s
	}
	var all []*state.RunSummary
	runs.Each(tenant, func(s *state.RunSummary) { all = append(all, s) })
	if len(all) == 0 {
		return &signatures{}
	}
	slices.SortFunc(all, func(a, b *state.RunSummary) int { return cmp.Compare(a.ID, b.ID) })
	x.tenants[tenant] = newSignatures(len(all))
	for _, s := range all {
		x.add(s)
	}
	return x.tenants[tenant]
}
