package hostprobe

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Directory tests that dir can be listed, and that a file in it can be written and read. For a
// directory that does not exist yet, it tests the parent. It leaves no file behind.
func Directory(dir string) error {
	err := list(dir)
	if errors.Is(err, fs.ErrNotExist) && filepath.Dir(dir) != dir {
		return Directory(filepath.Dir(dir))
	}
	if err != nil {
		return fmt.Errorf("cannot read %s: %w", dir, withoutPath(err))
	}
	err = writeAndRead(dir)
	if err != nil {
		return fmt.Errorf("cannot write to %s: %w", dir, withoutPath(err))
	}
	return nil
}

func list(dir string) error {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.Readdirnames(1)
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func writeAndRead(dir string) error {
	f, err := unnamedFile(dir)
	if err != nil {
		return err
	}
	data := []byte("slipway")
	_, err = f.Write(data)
	if err == nil {
		_, err = f.ReadAt(data, 0)
	}
	closeErr := f.Close()
	if err != nil {
		return err
	}
	return closeErr
}

// unnamedFile creates a file that disappears when it is closed.
func unnamedFile(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EISDIR) {
		return f, err
	}
	f, err = os.CreateTemp(dir, ".probe-")
	if err != nil {
		return nil, err
	}
	_ = os.Remove(f.Name()) // a sweep may have been quicker
	return f, nil
}

// withoutPath drops the name of the temporary file, so that a fault always has the same text.
func withoutPath(err error) error {
	pathErr, ok := errors.AsType[*fs.PathError](err)
	if ok {
		return pathErr.Err
	}
	return err
}
