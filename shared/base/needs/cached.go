package needs

import (
	"os"
	"path/filepath"
	"testing"
)

// Cached skips the test unless script has installed the named file in Slipway's
// part of the user's cache directory, and returns the file's full path.
func Cached(t testing.TB, name, script string) string {
	t.Helper()
	dir, err := os.UserCacheDir()
	path := filepath.Join(dir, "slipway", name)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		missing(t, filepath.Base(name), "run %s to install it: %v", script, err)
	}
	return path
}
