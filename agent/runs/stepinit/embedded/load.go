package embedded

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
)

// Remedy says how to get an init for containers when Load finds none.
const Remedy = "reinstall with `CGO_ENABLED=0 go install`, or use `make build`"

// Load returns the binary to use as pid 1 of containers, and describes where it is from: the
// embedded slipway-init, else the one beside the running binary, else the running binary
// itself. The binary must be statically linked, because it runs inside any image.
func Load() (binary []byte, origin string, err error) {
	var paths []string
	if beside := stepinit.Find()[0]; filepath.Base(beside) == name {
		paths = append(paths, beside)
	}
	if stepinit.SelfIsInit() {
		paths = append(paths, self)
	}
	return load(files, paths)
}

// self is the running binary, also after an upgrade has replaced its file.
const self = "/proc/self/exe"

func load(embedded fs.FS, paths []string) (binary []byte, origin string, err error) {
	if binary, err := fs.ReadFile(embedded, "bin/"+name); err == nil {
		return binary, "the embedded " + name, nil
	}
	why := "this build embeds no " + name
	for _, path := range paths {
		origin := path
		if path == self {
			origin = "the slipway binary itself"
		}
		binary, err := os.ReadFile(path)
		if err == nil {
			err = checkStatic(binary)
		}
		if err == nil {
			return binary, origin, nil
		}
		why += fmt.Sprintf("; %s cannot be used: %v", origin, err)
	}
	return nil, "", errors.New(why)
}

func checkStatic(binary []byte) error {
	f, err := elf.NewFile(bytes.NewReader(binary))
	if err != nil {
		return fmt.Errorf("it is not a Linux executable: %w", err)
	}
	if slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		return errors.New("it is dynamically linked (built with cgo), and an image need not have its C library")
	}
	return nil
}
