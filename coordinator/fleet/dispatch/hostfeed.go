package dispatch

import (
	"maps"
	"slices"
	"sync"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// hostFeed passes changes of services to the streams of WatchInstances. Changes
// that concern only runs wake none of them.
type hostFeed struct {
	stopped chan struct{}
	stop    func()
	states  map[ci.AgentID]ci.AgentState // of hosts; only publish uses it

	mu          sync.Mutex
	subscribers map[*subscriber]struct{}
}

// subscriber collects what one stream has yet to send.
type subscriber struct {
	woken chan struct{}

	mu   sync.Mutex
	full bool
	keys map[service.Key]struct{}
}

func newHostFeed() *hostFeed {
	f := &hostFeed{stopped: make(chan struct{}), states: map[ci.AgentID]ci.AgentState{}, subscribers: map[*subscriber]struct{}{}}
	f.stop = sync.OnceFunc(func() { close(f.stopped) })
	return f
}

func (f *hostFeed) subscribe() *subscriber {
	sub := &subscriber{woken: make(chan struct{}, 1), full: true, keys: map[service.Key]struct{}{}}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.subscribers[sub] = struct{}{}
	return sub
}

func (f *hostFeed) unsubscribe(sub *subscriber) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.subscribers, sub)
}

func (f *hostFeed) publish(c state.Changes, v *state.View) {
	full := c.All || len(c.Nodes) > 0 || slices.Contains(c.Tables, state.EnvironmentsTable) || slices.Contains(c.Tables, state.HostsTable)
	full = full || slices.Contains(c.Tables, state.PoliciesTable) // policies restrict egress
	if c.All {
		clear(f.states)
	}
	// The state of a host decides whether its proxy is trusted and its backends are suspect.
	for _, id := range c.Agents {
		if v.Host(id) == nil {
			continue
		}
		if a := v.Agent(id); a == nil {
			full = true
			delete(f.states, id)
		} else if f.states[id] != a.State {
			full, f.states[id] = true, a.State
		}
	}
	if !full && len(c.Services) == 0 {
		return
	}
	keys := slices.Clone(c.Services)
	for _, k := range c.Services {
		for _, db := range state.DataOf(v).DatabasesOf(k) { // they have the egress rules of their service
			keys = append(keys, db.Key)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for sub := range f.subscribers {
		sub.add(full, keys)
	}
}

func (s *subscriber) add(full bool, keys []service.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full = s.full || full
	for _, k := range keys {
		s.keys[k] = struct{}{}
	}
	select {
	case s.woken <- struct{}{}:
	default:
	}
}

func (s *subscriber) take() (full bool, keys []service.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	full, keys = s.full, slices.SortedFunc(maps.Keys(s.keys), service.Key.Compare)
	s.full = false
	clear(s.keys)
	return full, keys
}
