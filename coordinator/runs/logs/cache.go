package logs

import "sync"

// cacheBytes bounds the chunks that are kept unpacked: without them, a reader
// that pages through a large chunk would fetch and unpack it once per page.
const cacheBytes = 20 << 20

// maxPassedBytes is how much of a log's start stays cached once a reader has passed it.
// Otherwise one reader of a long log would fill the cache with chunks that it does not need again.
const maxPassedBytes = 1536 << 10

// entryBytes is added to each chunk's size. It covers the key, and limits the number of entries.
const entryBytes = 4 << 10

// chunkCache keeps the chunks used last. A chunk changes once at most: an agent that
// is killed before it has noted one puts it again, with what came since.
type chunkCache struct {
	mu    sync.Mutex
	order []string // the one used last is at the end
	byKey map[string]*chunk
	bytes int
}

func (c *chunkCache) get(key string) *chunk {
	c.mu.Lock()
	defer c.mu.Unlock()
	found := c.byKey[key]
	if found != nil {
		c.drop(key)
		c.order = append(c.order, key)
	}
	return found
}

func (c *chunkCache) put(key string, add *chunk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(key)
	if add.size() > cacheBytes {
		return
	}
	if c.byKey == nil {
		c.byKey = map[string]*chunk{}
	}
	c.byKey[key] = add
	c.order = append(c.order, key)
	c.bytes += add.size()
	c.shrink(cacheBytes)
}

// reserve evicts chunks for one of about size bytes before that is unpacked. Evicting them
// afterwards would keep one chunk more in memory, which the garbage collector doubles.
func (c *chunkCache) reserve(size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shrink(max(0, cacheBytes-size))
}

// shrink evicts the oldest chunks down to a total size; the caller holds mu.
func (c *chunkCache) shrink(limit int) {
	for c.bytes > limit {
		oldest := c.order[0]
		c.order = c.order[1:]
		c.bytes -= c.byKey[oldest].size()
		delete(c.byKey, oldest)
	}
}

// forget drops a chunk that may have changed.
func (c *chunkCache) forget(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(key)
}

// remove drops a chunk; the caller holds mu.
func (c *chunkCache) remove(key string) {
	if old := c.byKey[key]; old != nil {
		c.drop(key)
		c.bytes -= old.size()
		delete(c.byKey, key)
	}
}

// drop takes a key out of the order; there are few.
func (c *chunkCache) drop(key string) {
	for i, k := range c.order {
		if k == key {
			c.order = append(c.order[:i], c.order[i+1:]...)
			return
		}
	}
}
