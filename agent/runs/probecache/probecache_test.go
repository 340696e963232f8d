package probecache

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestResultsAfterARestart(t *testing.T) {
	key := Key{"account", "sha256:1"}
	old := time.Now().Add(-maxAge - time.Hour)
	tests := map[string]struct {
		change func(c *Cache, file string) error
		load   Key
		found  bool
	}{
		"stored":      {func(c *Cache, _ string) error { c.Prune(); return nil }, key, true},
		"another key": {func(*Cache, string) error { return nil }, Key{"account sha256:1"}, false},
		"deleted":     {func(c *Cache, _ string) error { c.Delete(key); return nil }, key, false},
		"incomplete":  {func(_ *Cache, file string) error { return os.Truncate(file, 3) }, key, false},
		"old":         {func(c *Cache, file string) error { defer c.Prune(); return os.Chtimes(file, old, old) }, key, false},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			before := &Cache{Dir: filepath.Join(t.TempDir(), "probes")}
			before.Store(key, "1000:1000")
			err := test.change(before, filepath.Join(before.Dir, key.fileName()))
			if err != nil {
				t.Fatal(err)
			}
			var result string
			found := (&Cache{Dir: before.Dir}).Load(test.load, &result)
			if found != test.found || found != (result == "1000:1000") {
				t.Errorf("Load returns %t and %q, want %t", found, result, test.found)
			}
		})
	}
}
