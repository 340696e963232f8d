// Package embedded embeds the slipway-init binary in slipway. `make build` puts it into the bin
// directory before compiling this package. After a plain `go build` or `go install` it is missing,
// and Load looks for another init.
package embedded

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
)

// The pattern must match a file even without the binary, and "all:" includes bin/.gitignore.
//
//go:embed all:bin
var files embed.FS

const name = stepinit.Name

// Extract writes slipway-init to dir, unless an identical copy exists, and returns its path. The
// name includes a content hash, so an upgrade does not overwrite a version in use. Extract returns
// "" and no error if this build embeds no init.
func Extract(dir string) (string, error) {
	return extract(files, dir)
}

func extract(from fs.FS, dir string) (string, error) {
	binary, err := fs.ReadFile(from, "bin/"+name)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("cannot read the embedded %s: %w", name, err)
	}
	return Place(binary, dir)
}

// Place does for any slipway-init what Extract does for the embedded one.
func Place(binary []byte, dir string) (string, error) {
	sum := sha256.Sum256(binary)
	path := filepath.Join(dir, name+"-"+hex.EncodeToString(sum[:8]))
	existing, err := os.ReadFile(path)
	if info, statErr := os.Stat(path); err == nil && statErr == nil && info.Mode().Perm() == 0o755 && bytes.Equal(existing, binary) {
		_ = os.Chtimes(path, time.Time{}, time.Now()) // after a rollback, mark this version as the newest
		return path, nil
	}
	if err := atomicfile.Write(path, binary, 0o755); err != nil {
		return "", fmt.Errorf("cannot write %s: %w", path, err)
	}
	removeOldVersions(path)
	return path, nil
}

// removeOldVersions deletes earlier binaries except the newest, which a created but unstarted
// container may mount. Running inits do not need their files.
func removeOldVersions(current string) {
	modTime := func(path string) time.Time {
		if info, err := os.Stat(path); err == nil {
			return info.ModTime()
		}
		return time.Time{}
	}
	old, _ := filepath.Glob(filepath.Join(filepath.Dir(current), name+"-*")) // if the path is an invalid pattern, nothing is deleted
	old = slices.DeleteFunc(old, func(path string) bool { return path == current })
	slices.SortFunc(old, func(a, b string) int { return modTime(a).Compare(modTime(b)) })
	for _, path := range old[:max(0, len(old)-1)] {
		_ = os.Remove(path) // the next upgrade retries
	}
}
