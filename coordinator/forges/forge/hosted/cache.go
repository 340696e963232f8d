package hosted

import "sync"

// Cache is a map that forgets its least recently used entries, so that it holds
// about cacheSize bytes at most. The zero value is ready for concurrent use.
type Cache[V any] struct {
	mu sync.Mutex
	// Entries move to recent when they are used. When recent is full, it replaces old.
	recent, old map[string]cached[V]
	size        int
}

type cached[V any] struct {
	value V
	size  int
}

const (
	cacheSize     = 8 << 20
	entryOverhead = 128
)

// Get returns the value for key, if the cache still has it.
func (c *Cache[V]) Get(key string) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, ok := c.recent[key]
	if !ok {
		if entry, ok = c.old[key]; ok {
			c.add(key, entry)
		}
	}
	return entry.value, ok
}

// Put stores a value that takes size bytes.
func (c *Cache[V]) Put(key string, value V, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if size += len(key) + entryOverhead; size <= cacheSize/2 {
		c.add(key, cached[V]{value, size})
	}
}

func (c *Cache[V]) add(key string, entry cached[V]) {
	c.size += entry.size - c.recent[key].size
	if c.recent == nil || c.size > cacheSize/2 {
		c.old, c.recent, c.size = c.recent, map[string]cached[V]{}, entry.size
	}
	c.recent[key] = entry
}
