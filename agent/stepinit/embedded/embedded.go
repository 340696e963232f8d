// Package embedded carries the program slipway-init inside slipway: `make build`
// puts it into the folder bin before it compiles what embeds that folder. A plain
// `go build` or `go install` finds the folder empty; Load then looks for another init.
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

	"github.com/slipway-ci/slipway/agent/stepinit"
	"github.com/slipway-ci/slipway/shared/atomicfile"
)

// "all:" because the folder must not be empty for the compiler, and what keeps
// it in git begins with a dot.
//
//go:embed all:bin
var files embed.FS

const name = stepinit.Name

// Extract writes slipway-init into the folder dir, unless the very same program
// is there already, and returns its path, which no other version ever has: what
// runs an older one finds it where it was. It returns "" and no error when this
// build carries none.
func Extract(dir string) (string, error) {
	return extract(files, dir)
}

func extract(from fs.FS, dir string) (string, error) {
	program, err := fs.ReadFile(from, "bin/"+name)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("cannot read the embedded %s: %w", name, err)
	}
	return Place(program, dir)
}

// Place does for any slipway-init what Extract does for the embedded one.
func Place(program []byte, dir string) (string, error) {
	sum := sha256.Sum256(program)
	path := filepath.Join(dir, name+"-"+hex.EncodeToString(sum[:8]))
	there, err := os.ReadFile(path)
	if info, statErr := os.Stat(path); err == nil && statErr == nil && info.Mode().Perm() == 0o755 && bytes.Equal(there, program) {
		_ = os.Chtimes(path, time.Time{}, time.Now()) // an upgrade that was taken back: it is the last one again
		return path, nil
	}
	if err := atomicfile.Write(path, program, 0o755); err != nil {
		return "", fmt.Errorf("cannot write %s: %w", path, err)
	}
	tidy(path)
	return path, nil
}

// tidy deletes the programs of earlier builds but the last, which may have made a
// container that is yet to be started. What runs does not need its file.
func tidy(current string) {
	made := func(path string) time.Time {
		if info, err := os.Stat(path); err == nil {
			return info.ModTime()
		}
		return time.Time{}
	}
	old, _ := filepath.Glob(filepath.Join(filepath.Dir(current), name+"-*")) // the folder may have a strange name: then all stay
	old = slices.DeleteFunc(old, func(path string) bool { return path == current })
	slices.SortFunc(old, func(a, b string) int { return made(a).Compare(made(b)) })
	for _, path := range old[:max(0, len(old)-1)] {
		_ = os.Remove(path) // or after the next upgrade
	}
}
