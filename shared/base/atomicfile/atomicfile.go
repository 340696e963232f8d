// Package atomicfile replaces files by rename, so that a reader sees either the old
// content or the new one. A failed write leaves the old file and no temporary file.
package atomicfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
)

// Write replaces path with data. The file gets exactly mode, whatever the umask, and
// survives a power loss once Write has returned.
func Write(path string, data []byte, mode os.FileMode) error {
	return replace(path, mode, true, writeAll(data))
}

// WriteFunc is Write for content that fill streams. An error from fill is returned unchanged.
func WriteFunc(path string, mode os.FileMode, fill func(io.Writer) error) error {
	return replace(path, mode, true, fill)
}

// WriteUnsynced is Write without waiting for the disk, for files that need not survive a
// power loss.
func WriteUnsynced(path string, data []byte, mode os.FileMode) error {
	return replace(path, mode, false, writeAll(data))
}

// WriteJSON is Write for the JSON encoding of value.
func WriteJSON(path string, value any, mode os.FileMode) error {
	return replaceJSON(path, value, mode, true)
}

// WriteJSONUnsynced is WriteUnsynced for the JSON encoding of value.
func WriteJSONUnsynced(path string, value any, mode os.FileMode) error {
	return replaceJSON(path, value, mode, false)
}

func replaceJSON(path string, value any, mode os.FileMode, sync bool) error {
	data, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("cannot encode %s: %w", path, err)
	}
	return replace(path, mode, sync, writeAll(data))
}

func writeAll(data []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}

func replace(path string, mode os.FileMode, sync bool, fill func(io.Writer) error) error {
	dir := filepath.Dir(path)
	tmp, err := os.CreateTemp(dir, "."+filepath.Base(path)+".tmp-*")
	if err != nil {
		return err
	}
	if err = fill(tmp); err == nil {
		err = tmp.Chmod(mode)
	}
	if err == nil && sync {
		err = tmp.Sync()
	}
	if closeErr := tmp.Close(); err == nil {
		err = closeErr
	}
	if err == nil {
		err = os.Rename(tmp.Name(), path)
	}
	if err != nil {
		_ = os.Remove(tmp.Name()) // the first error is the one to report
		return err
	}
	if !sync || runtime.GOOS == "windows" { // Windows cannot sync a directory
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
