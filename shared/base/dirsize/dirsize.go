// Package dirsize tells how much of a disk a folder takes.
package dirsize

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
)

// Of sums up the regular files below dir in bytes, holes left out. What goes while
// it is looked at does not count; with any other error the sum is of the rest.
func Of(dir string) (int64, error) {
	var sum int64
	var failed []error
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			if !errors.Is(err, fs.ErrNotExist) {
				failed = append(failed, err)
			}
			return nil
		}
		if info, err := d.Info(); err == nil && info.Mode().IsRegular() {
			sum += taken(info)
		}
		return nil
	})
	if err = errors.Join(append(failed, err)...); err != nil {
		return sum, fmt.Errorf("cannot measure all of %s: %w", dir, err)
	}
	return sum, nil
}

func taken(info fs.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return min(info.Size(), st.Blocks*512) // in this unit, whatever the file system's
	}
	return info.Size()
}
