// Package probecache stores the results of probes of a Docker engine and its images, so that a restarted agent need not
// repeat them. Each probe costs a container or a network. A lost entry only costs that probe again.
package probecache

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
)

// maxAge is how long a result stays on disk. It bounds the space that the results of deleted images take.
const maxAge = 7 * 24 * time.Hour

// Key identifies a result. It must contain everything that the result depends on.
type Key []string

func (k Key) fileName() string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", []string(k))))
}

// Cache holds results as JSON. Its zero value holds them only in memory. It is safe for concurrent use.
type Cache struct {
	// Dir, if set, has a file for each result.
	Dir string

	memory sync.Map // of file names to JSON
}

// Load decodes the result of a key into result, and reports whether there is one.
func (c *Cache) Load(key Key, result any) bool {
	name := key.fileName()
	known, inMemory := c.memory.Load(name)
	if inMemory {
		return json.Unmarshal(known.([]byte), result) == nil
	}
	if c.Dir == "" {
		return false
	}
	data, err := os.ReadFile(filepath.Join(c.Dir, name))
	if err != nil || json.Unmarshal(data, result) != nil { // a power failure can leave an incomplete file
		return false
	}
	c.memory.Store(name, data)
	return true
}

// Store sets the result of a key. If the disk fails, only this process has it.
func (c *Cache) Store(key Key, result any) {
	data, err := json.Marshal(result)
	if err != nil {
		return
	}
	name := key.fileName()
	c.memory.Store(name, data)
	if c.Dir != "" && os.MkdirAll(c.Dir, 0o700) == nil {
		_ = atomicfile.WriteUnsynced(filepath.Join(c.Dir, name), data, 0o600)
	}
}

// Delete forgets a result that has proved wrong.
func (c *Cache) Delete(key Key) {
	c.memory.Delete(key.fileName())
	if c.Dir != "" {
		_ = os.Remove(filepath.Join(c.Dir, key.fileName())) // otherwise it proves wrong again after a restart
	}
}

// Prune deletes the files of old results. The next call retries what fails.
func (c *Cache) Prune() {
	entries, _ := os.ReadDir(c.Dir) // it does not exist before the first result
	for _, entry := range entries {
		info, err := entry.Info()
		if err == nil && time.Since(info.ModTime()) > maxAge {
			_ = os.Remove(filepath.Join(c.Dir, entry.Name()))
		}
	}
}
