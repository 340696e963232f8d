package agent

import (
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
)

const (
	builderTarget = "/slipway-builder"
	runningBinary = "/proc/self/exe"
)

// builderFiles keeps a copy of the running binary for build steps and the volume tool. The original may be
// replaced by an upgrade, or be in a location that the engine cannot mount.
type builderFiles struct {
	dir string

	mu      sync.Mutex
	command []string // set once the files are in place
}

func (b *builderFiles) install() (supervisor.Builder, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.command == nil {
		command, err := b.copyAll()
		if err != nil {
			return supervisor.Builder{}, err
		}
		b.command = command
	}
	return supervisor.Builder{Mount: runtime.Mount{Source: b.dir, Target: builderTarget, ReadOnly: true}, Command: b.command}, nil
}

// copyAll returns the command that starts the copy. A binary from `go install` is linked
// dynamically, so its loader and libraries are copied too.
func (b *builderFiles) copyAll() ([]string, error) {
	if err := os.MkdirAll(b.dir, 0o755); err != nil {
		return nil, err
	}
	command := []string{builderTarget + "/slipway"}
	if err := copyBinary(runningBinary, filepath.Join(b.dir, "slipway")); err != nil {
		return nil, err
	}
	loader, libraries, err := sharedLibraries()
	if err != nil || loader == "" {
		return command, err
	}
	err = copyBinary(loader, filepath.Join(b.dir, "loader"))
	for name, file := range libraries {
		err = errors.Join(err, copyBinary(file, filepath.Join(b.dir, name)))
	}
	return append([]string{builderTarget + "/loader", "--library-path", builderTarget}, command...), err
}

// sharedLibraries returns the running binary's dynamic loader, or "", and its libraries by name.
func sharedLibraries() (loader string, libraries map[string]string, err error) {
	binary, err := elf.Open(runningBinary)
	if err != nil {
		return "", nil, err
	}
	defer binary.Close()
	for _, p := range binary.Progs {
		if p.Type == elf.PT_INTERP {
			name, err := io.ReadAll(p.Open())
			if err != nil {
				return "", nil, err
			}
			loader = strings.TrimRight(string(name), "\x00")
		}
	}
	if loader == "" {
		return "", nil, nil
	}
	mapped, err := os.ReadFile("/proc/self/maps")
	libraries = map[string]string{}
	for _, file := range strings.Fields(string(mapped)) {
		if !filepath.IsAbs(file) || !strings.Contains(filepath.Base(file), ".so") {
			continue
		}
		if library, err := elf.Open(file); err == nil {
			if names, _ := library.DynString(elf.DT_SONAME); len(names) > 0 {
				libraries[names[0]] = file
			}
			_ = library.Close()
		}
	}
	return loader, libraries, err
}

// copyBinary replaces target unless its size and modification time match source. Running builders keep the
// old file.
func copyBinary(source, target string) error {
	in, err := os.Open(source)
	if err != nil {
		return err
	}
	defer in.Close()
	want, err := in.Stat()
	if err != nil {
		return err
	}
	if have, err := os.Stat(target); err == nil && have.Size() == want.Size() && have.ModTime().Equal(want.ModTime()) {
		return nil
	}
	err = atomicfile.WriteFunc(target, 0o755, func(w io.Writer) error {
		_, err := io.Copy(w, in)
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot copy %s: %w", source, err)
	}
	return os.Chtimes(target, want.ModTime(), want.ModTime())
}
