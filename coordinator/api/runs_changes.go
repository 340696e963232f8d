package api

import (
	"context"
	"sync"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// changes wakes long polls and streams when the state changes. They share one state.Watcher, so the cost of applying
// an entry does not depend on their number.
type changes struct {
	mu      sync.Mutex
	waiting map[ci.RunID]*waiters
	calls   map[*context.CancelFunc]struct{} // canceled when the server stops
	events  chan struct{}                    // closed at the next event
	tables  chan struct{}                    // closed when a service, an agent or a watched table changes
	watched int                              // number of event streams
	stopped bool
}

type waiters struct {
	n       int           // number of callers waiting on changed
	changed chan struct{} // closed at the next change
}

func newChanges() *changes {
	return &changes{waiting: map[ci.RunID]*waiters{}, calls: map[*context.CancelFunc]struct{}{}, events: make(chan struct{}), tables: make(chan struct{})}
}

// ofEvents returns a channel that is closed at the next event. Take it before
// looking for events.
func (c *changes) ofEvents() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.events
}

// ofTables returns a channel that is closed when a service, an agent or a watched table
// changes. Take it before reading the state.
func (c *changes) ofTables() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tables
}

func (c *changes) wakeTables() {
	close(c.tables)
	c.tables = make(chan struct{})
}

// enter counts an event stream until leave is called.
func (c *changes) enter() (leave func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.watched++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.watched--
	}
}

func (c *changes) streams() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.watched
}

// whileOpen returns a context that ends with ctx, with done, and when the
// server stops.
func (c *changes) whileOpen(ctx context.Context) (open context.Context, done func()) {
	open, cancel := context.WithCancel(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		cancel()
	}
	c.calls[&cancel] = struct{}{}
	return open, func() {
		cancel()
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.calls, &cancel)
	}
}

// of returns a channel that is closed at the run's next change. Call it before reading the run, or a change in
// between is missed. The caller must call release.
func (c *changes) of(id ci.RunID) (changed <-chan struct{}, release func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.waiting[id]
	if w == nil {
		w = &waiters{changed: make(chan struct{})}
		c.waiting[id] = w
	}
	w.n++
	return w.changed, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if w.n--; w.n == 0 && c.waiting[id] == w {
			delete(c.waiting, id)
		}
	}
}

func (c *changes) notify(what state.Changes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if what.All {
		c.wakeAll()
		return
	}
	if what.Events {
		c.wakeEvents()
	}
	if len(what.Services)+len(what.Agents)+len(what.Tables) > 0 {
		c.wakeTables()
	}
	for _, id := range what.Runs {
		if w := c.waiting[id]; w != nil {
			close(w.changed)
			delete(c.waiting, id)
		}
	}
}

func (c *changes) wakeEvents() {
	close(c.events)
	c.events = make(chan struct{})
}

func (c *changes) wakeAll() {
	c.wakeTables()
	c.wakeEvents()
	for id, w := range c.waiting {
		close(w.changed)
		delete(c.waiting, id)
	}
}

// isStopped reports whether the server has stopped waking waiters.
func (c *changes) isStopped() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stopped
}

func (c *changes) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.stopped {
		c.wakeAll()
		for cancel := range c.calls {
			(*cancel)()
		}
		c.stopped = true
	}
}
