package logs

// cacheBytes bounds the chunks that are kept unpacked: without them, a reader
// that pages through a large chunk would fetch and unpack it once per page.
const cacheBytes = 20 << 20

// maxPassedBytes is how much of a log's start stays cached once a reader has passed it.
// Otherwise one reader of a long log would fill the cache with chunks that it does not need again.
const maxPassedBytes = 1536 << 10

// entryBytes is added to each chunk's size. It covers the key, and limits the number of entries.
const entryBytes = 4 << 10

// indexCacheBytes bounds the indexes that are kept, because each page of a log needs its index.
const indexCacheBytes = 2 << 20

// chunkEntryBytes is the memory that an index takes for each chunk.
const chunkEntryBytes = 64
