// Package memcache keeps values in memory up to a total weight. It evicts those that are least likely to be read again,
// and starts no goroutine.
package memcache

import (
	"math"
	"sync"

	"github.com/maypok86/otter/v2"
)

// Cache is safe for concurrent use.
type Cache[K comparable, V any] struct {
	entries *otter.Cache[K, entry[V]]
	limit   int
	// writing keeps the capacity that Put has freed from going to another entry.
	writing sync.Mutex
}

type entry[V any] struct {
	value  V
	weight uint32
}

// New returns a cache whose weights add up to at most limit, which must be positive and less than math.MaxUint32.
func New[K comparable, V any](limit int) *Cache[K, V] {
	return &Cache[K, V]{limit: limit, entries: otter.Must(&otter.Options[K, entry[V]]{
		MaximumWeight: uint64(limit),
		Weigher:       func(_ K, e entry[V]) uint32 { return e.weight },
		Executor:      func(maintain func()) { maintain() }, // the default starts goroutines that nothing waits for
	})}
}

// Get returns the value of a key, if the cache has it.
func (c *Cache[K, V]) Get(key K) (V, bool) {
	e, ok := c.entries.GetIfPresent(key)
	return e.value, ok
}

// Put stores a value that is about to be read again, and evicts others for it. A value that exceeds the limit is dropped.
func (c *Cache[K, V]) Put(key K, value V, weight int) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.entries.Invalidate(key)
	if weight <= c.limit {
		c.free(max(weight, 1))
		c.set(key, value, weight)
	}
}

// Offer stores a value, but a full cache keeps it only in place of values that are used less often. This suits repeated
// scans of more than the cache holds: with Put, each value would be evicted before the next scan reaches it.
func (c *Cache[K, V]) Offer(key K, value V, weight int) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.set(key, value, weight)
}

// Reserve evicts values for one of about this weight, so that their memory is free before that one is allocated.
func (c *Cache[K, V]) Reserve(weight int) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.free(weight)
}

// Delete removes a key.
func (c *Cache[K, V]) Delete(key K) { c.entries.Invalidate(key) }

// Len returns the number of values.
func (c *Cache[K, V]) Len() int { return c.entries.EstimatedSize() }

func (c *Cache[K, V]) set(key K, value V, weight int) {
	// Otter never evicts an entry without weight.
	c.entries.Set(key, entry[V]{value, uint32(min(max(int64(weight), 1), math.MaxUint32))})
	c.entries.CleanUp() // Set leaves the eviction for later if a reader holds otter's lock
}

// free evicts the coldest values until weight fits. Otter alone would refuse a new value in favor of more popular ones.
func (c *Cache[K, V]) free(weight int) {
	c.entries.CleanUp()
	excess := int(c.entries.WeightedSize()) + weight - c.limit
	var victims []K
	for e := range c.entries.Coldest() {
		if excess <= 0 {
			break
		}
		victims = append(victims, e.Key)
		excess -= int(e.Weight)
	}
	for _, key := range victims { // the iteration holds a lock that Invalidate needs
		c.entries.Invalidate(key)
	}
}
