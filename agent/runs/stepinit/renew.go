package stepinit

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Renew empties the directory of a finished step. It fails while an init holds the step,
// and on a subdirectory that is not empty.
//
// Deprecated: Delete the directory and create a new one for the next step.
func Renew(dir string) error {
	w, err := OpenWatch(dir)
	if err != nil {
		return err
	}
	gone, err := w.checkGone()
	if err = errors.Join(err, w.Close()); err != nil {
		return err
	}
	if !gone {
		return fmt.Errorf("cannot use %s again: an init still holds it", dir)
	}
	files, err := os.ReadDir(dir)
	for _, f := range files {
		err = errors.Join(err, os.Remove(filepath.Join(dir, f.Name())))
	}
	if err != nil {
		return fmt.Errorf("cannot reuse the directory of a step: %w", err)
	}
	return nil
}
