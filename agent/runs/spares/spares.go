// Package spares is what remains of a pool of files and directories that steps reused.
//
// Deprecated: Steps handle secrets, so the agent creates their files and deletes them. A
// Pool keeps nothing.
package spares

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

const (
	// Prefix begins the name of a file or directory that Keep has moved aside.
	Prefix = ".spare-"
	// maxBlank is the size limit of Blank, in bytes.
	maxBlank = 64 << 10
)

// Pool is always empty. The zero value is ready.
type Pool struct{}

// Use would give a spare the name path; there is none, so the caller creates the path.
func (*Pool) Use(string) {}

// Keep moves path aside and returns its new name, which the caller deletes.
func (*Pool) Keep(path string, _ func(path string) error) (left string, err error) {
	left = filepath.Join(filepath.Dir(path), Prefix+filepath.Base(path))
	if err := os.Rename(path, left); err != nil {
		return "", err
	}
	return left, nil
}

// Blank overwrites a small file with newlines, keeping its size.
func Blank(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Size() > maxBlank {
		return fmt.Errorf("%s cannot be reused", path)
	}
	_, err = f.WriteAt(bytes.Repeat([]byte("\n"), int(info.Size())), 0)
	return err
}

// Clear deletes everything in dir whose name begins with Prefix.
func Clear(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), Prefix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}
