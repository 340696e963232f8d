package hosted

import (
	"hash/crc32"
	"sync"
)

// Locks serializes the read-then-write sequences on one object, so that two
// concurrent calls do not both create it. The zero value is ready for use.
type Locks struct {
	stripes [64]sync.Mutex
}

// Lock locks key, and returns the function that unlocks it. Hold one key at a time.
func (l *Locks) Lock(key string) (unlock func()) {
	mu := &l.stripes[crc32.ChecksumIEEE([]byte(key))%uint32(len(l.stripes))]
	mu.Lock()
	return mu.Unlock
}
