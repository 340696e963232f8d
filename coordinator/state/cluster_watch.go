package state

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// maxChanges is how many changed ids a watcher collects before it falls back to Changes.All.
const maxChanges = 1 << 16

// Changes lists what changed since the last call of Watcher.Changed. If All is set, anything may have changed and the
// other fields are empty.
type Changes struct {
	All     bool
	Runs    []ci.RunID
	Agents  []ci.AgentID
	Tenants []ci.TenantID
	Events  bool     // there are new events; see View.Events
	Nodes   []string // removed nodes
	Tables  []string // snapshot names of the watched tables in which a row changed
	// Services are the keys whose service, deployments or volumes changed.
	Services []service.Key
}

// Watcher notifies one reader of state changes. Notifications are coalesced, so a slow reader never blocks Apply.
// After receiving from C, the reader calls Changed, and then reads the latest View.
type Watcher struct {
	store *Store
	wake  chan struct{}

	mu      sync.Mutex
	pending changeSet
}

type changeSet struct {
	all      bool
	runs     map[ci.RunID]struct{}
	agents   map[ci.AgentID]struct{}
	tenants  map[ci.TenantID]struct{}
	events   bool
	nodes    map[string]struct{}
	tables   map[string]struct{}      // nil until touched
	services map[service.Key]struct{} // likewise
}

func newChangeSet() changeSet {
	return changeSet{
		runs:    make(map[ci.RunID]struct{}),
		agents:  make(map[ci.AgentID]struct{}),
		tenants: make(map[ci.TenantID]struct{}),
		nodes:   make(map[string]struct{}),
	}
}

func (c *changeSet) empty() bool {
	return !c.all && !c.events && len(c.runs) == 0 && len(c.agents) == 0 && len(c.tenants) == 0 && len(c.nodes) == 0 && len(c.tables) == 0 && len(c.services) == 0
}

func (c *changeSet) touch(table string) {
	if c.tables == nil {
		c.tables = make(map[string]struct{})
	}
	c.tables[table] = struct{}{}
}

func (c *changeSet) touchService(k service.Key) {
	if c.services == nil {
		c.services = make(map[service.Key]struct{})
	}
	c.services[k] = struct{}{}
}

func (c *changeSet) add(o *changeSet) {
	c.all, c.events = c.all || o.all, c.events || o.events
	if c.all {
		return
	}
	for id := range o.runs {
		c.runs[id] = struct{}{}
	}
	for id := range o.agents {
		c.agents[id] = struct{}{}
	}
	for id := range o.tenants {
		c.tenants[id] = struct{}{}
	}
	for id := range o.nodes {
		c.nodes[id] = struct{}{}
	}
	for name := range o.tables {
		c.touch(name)
	}
	for k := range o.services {
		c.touchService(k)
	}
	c.all = len(c.runs)+len(c.agents)+len(c.tenants)+len(c.services) > maxChanges
}

// Watch returns a watcher that fires immediately, with Changes.All. The caller must Close it.
func (s *Store) Watch() *Watcher {
	w := &Watcher{store: s, wake: make(chan struct{}, 1), pending: newChangeSet()}
	w.pending.all = true
	w.wake <- struct{}{}
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	s.watchers[w] = struct{}{}
	return w
}

// C returns a channel that receives a value when there are changes to collect with Changed.
func (w *Watcher) C() <-chan struct{} { return w.wake }

// Changed returns what changed since it was last called, each id once, in
// order. A View taken after the call shows all of it.
func (w *Watcher) Changed() Changes {
	w.mu.Lock()
	pending := w.pending
	w.pending = newChangeSet()
	w.mu.Unlock()
	if pending.all {
		return Changes{All: true}
	}
	return Changes{
		Runs: sorted(pending.runs), Agents: sorted(pending.agents), Tenants: sorted(pending.tenants),
		Nodes: sorted(pending.nodes), Events: pending.events, Tables: sorted(pending.tables),
		Services: slices.SortedFunc(maps.Keys(pending.services), service.Key.Compare),
	}
}

// Close ends the watcher. It may be called more than once.
func (w *Watcher) Close() {
	w.store.watchMu.Lock()
	defer w.store.watchMu.Unlock()
	delete(w.store.watchers, w)
}

func (w *Watcher) notify(c *changeSet) {
	w.mu.Lock()
	w.pending.add(c)
	w.mu.Unlock()
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func sorted[K cmp.Ordered](set map[K]struct{}) []K {
	if len(set) == 0 {
		return nil
	}
	out := make([]K, 0, len(set))
	for k := range set {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}
