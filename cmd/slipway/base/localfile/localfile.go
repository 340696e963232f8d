// Package localfile locates and writes the files that commands keep on this machine.
package localfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Exists reports whether a file exists.
func Exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Write replaces a file in one step.
func Write(path string, data []byte, mode os.FileMode) error {
	return Replace(path, mode, func(w io.Writer) error {
		if _, err := w.Write(data); err != nil {
			return fmt.Errorf("cannot write %s: %w", path, err)
		}
		return nil
	})
}

// Replace has write fill the file at path, whole or not at all. What is no regular file,
// as /dev/null, is written into: in its place one would harm the whole host.
func Replace(path string, mode os.FileMode, write func(io.Writer) error) error {
	if IsStdout(path) {
		return ci.Errorf(ci.Invalid, "cannot write %s: that is the standard output, which also carries other text; name a file", path)
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return writeInto(path, write)
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target // the link stays
	}
	var writeErr error
	err := atomicfile.WriteFunc(path, mode, func(w io.Writer) error {
		writeErr = write(w)
		return writeErr
	})
	if writeErr != nil {
		return writeErr // it has its own context
	}
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}

// IsStdout tells a path that leads to the standard output, whatever that is.
func IsStdout(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	out, err := os.Stdout.Stat()
	return err == nil && os.SameFile(info, out)
}

func writeInto(path string, write func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return errors.Join(write(f), f.Close())
}

// XDG returns a base folder of the XDG specification.
func XDG(env, fallback string) string {
	if dir := os.Getenv(env); filepath.IsAbs(dir) {
		return dir
	}
	home, err := os.UserHomeDir()
	if err != nil {
		home = os.TempDir() // no HOME, as in a bare container
	}
	return filepath.Join(home, fallback)
}
