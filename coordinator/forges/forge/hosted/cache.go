package hosted

import "github.com/slipway-ci/slipway/coordinator/base/memcache"

const (
	cacheSize     = 8 << 20
	entryOverhead = 128
)

// Cache holds about cacheSize bytes of git objects at most. It is safe for concurrent use.
type Cache[V any] struct{ objects *memcache.Cache[string, V] }

// NewCache returns an empty cache.
func NewCache[V any]() Cache[V] { return Cache[V]{memcache.New[string, V](cacheSize)} }

// Get returns the value for key, if the cache still has it.
func (c Cache[V]) Get(key string) (V, bool) { return c.objects.Get(key) }

// Put stores a value that takes size bytes, unless it would displace most others.
func (c Cache[V]) Put(key string, value V, size int) {
	size += len(key) + entryOverhead
	if size <= cacheSize/2 {
		c.objects.Put(key, value, size)
	}
}
