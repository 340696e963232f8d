package cache

import (
	"context"
	"sync"
)

// gates are named locks. The zero value is ready for use.
type gates struct {
	mu    sync.Mutex
	named map[string]*gate // while held or awaited
}

type gate struct {
	turn  chan struct{} // capacity 1
	users int
}

// enter waits for a lock. Only the first call of leave has an effect.
func (g *gates) enter(ctx context.Context, name string) (leave func(), _ error) {
	leave, ok := g.try(name)
	if ok {
		return leave, nil
	}
	turn := g.count(name, 1)
	select {
	case turn <- struct{}{}:
		return g.leaver(name, turn), nil
	case <-ctx.Done():
		g.count(name, -1)
		return func() {}, ctx.Err()
	}
}

// try takes a lock if it is free.
func (g *gates) try(name string) (leave func(), ok bool) {
	turn := g.count(name, 1)
	select {
	case turn <- struct{}{}:
		return g.leaver(name, turn), true
	default:
		g.count(name, -1)
		return func() {}, false
	}
}

func (g *gates) leaver(name string, turn chan struct{}) func() {
	return sync.OnceFunc(func() {
		<-turn
		g.count(name, -1)
	})
}

// count changes the number of a gate's users.
func (g *gates) count(name string, change int) chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.named == nil {
		g.named = map[string]*gate{}
	}
	if g.named[name] == nil {
		g.named[name] = &gate{turn: make(chan struct{}, 1)}
	}
	found := g.named[name]
	found.users += change
	if found.users == 0 {
		delete(g.named, name)
	}
	return found.turn
}
