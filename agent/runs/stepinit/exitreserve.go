package stepinit

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const (
	// reservedExitFile is preallocated and becomes the exit record, so that a step that fills the
	// disk still has one.
	reservedExitFile = "exit.room"
	reservedExitSize = 4 << 10
)

// reserveExit allocates disk space for the exit record.
func reserveExit(dir string, mode os.FileMode) error {
	f, err := os.OpenFile(filepath.Join(dir, reservedExitFile), os.O_CREATE|os.O_WRONLY, mode)
	if err != nil {
		return fmt.Errorf("cannot reserve disk space for the exit record: %w", err)
	}
	err = unix.Fallocate(int(f.Fd()), 0, 0, reservedExitSize)
	if errors.Is(err, unix.EOPNOTSUPP) {
		_, err = f.WriteAt(make([]byte, reservedExitSize), 0)
	}
	err = errors.Join(err, f.Chmod(mode), f.Close()) // Chmod overrides the umask
	if err != nil {
		return fmt.Errorf("cannot reserve disk space for the exit record: %w", errors.Join(err, os.Remove(f.Name())))
	}
	return nil
}

// writeExit writes the record into the reserved file and renames that. Without a usable
// reserved file it creates a new one.
func writeExit(dir string, e Exit, mode os.FileMode) error {
	b, err := json.Marshal(e)
	if err != nil {
		return fmt.Errorf("cannot encode %s: %w", exitFile, err)
	}
	reserved := filepath.Join(dir, reservedExitFile)
	f, err := os.OpenFile(reserved, os.O_WRONLY, 0)
	if err == nil {
		if _, err = f.WriteAt(b, 0); err == nil {
			err = f.Truncate(int64(len(b)))
		}
		if err = errors.Join(err, f.Close()); err == nil {
			err = os.Rename(reserved, filepath.Join(dir, exitFile))
		}
	}
	if err == nil {
		return nil
	}
	_ = os.Remove(reserved) // frees its space, unless the step has deleted it
	return write(dir, exitFile, e, mode)
}
