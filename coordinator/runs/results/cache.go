package results

import (
	"container/list"
	"sync"
)

// cache keeps the most recently used contents, up to a total weight.
type cache struct {
	limit int

	mu      sync.Mutex
	weight  int
	order   list.List // of entry, most recent first
	entries map[string]*list.Element
}

type entry struct {
	key     string
	content *Content
}

func (c *cache) get(key string) *Content {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil {
		return nil
	}
	c.order.MoveToFront(e)
	return e.Value.(entry).content
}

func (c *cache) put(key string, content *Content) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries[key] != nil {
		return
	}
	c.entries[key] = c.order.PushFront(entry{key, content})
	for c.weight += content.weight; c.weight > c.limit; {
		oldest := c.order.Remove(c.order.Back()).(entry)
		delete(c.entries, oldest.key)
		c.weight -= oldest.content.weight
	}
}
