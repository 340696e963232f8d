package cachefiles

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"syscall"

	"github.com/slipway-ci/slipway/agent/runs/filetimes"
)

// entry is a path in a workspace or a cache.
type entry struct {
	root *os.Root
	name string
}

func (e entry) join(name string) entry { return entry{e.root, path.Join(e.name, name)} }

// copyFrom replaces e with a file or link. It leaves an equal file alone, so that a remote cache needs no upload.
func (e entry) copyFrom(ctx context.Context, from entry) error {
	info, err := from.root.Lstat(from.name)
	err = cmp.Or(ctx.Err(), err)
	if err != nil {
		return err
	}
	if info.Mode()&fs.ModeSymlink != 0 {
		target, err := from.root.Readlink(from.name)
		if err != nil {
			return err
		}
		return e.link(target)
	}
	if e.equals(from, info) {
		return nil
	}
	return e.replace(func(temp string) error {
		f, err := e.root.OpenFile(temp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		return errors.Join(from.writeTo(f), f.Chmod(info.Mode().Perm()), filetimes.TouchOpen(f), f.Close())
	})
}

func (e entry) link(target string) error {
	current, _ := e.root.Readlink(e.name)
	if current == target {
		return nil
	}
	return e.replace(func(temp string) error { return e.root.Symlink(target, temp) })
}

// replace renames a new file to e. It is created in the top directory, whose new change time makes the
// runtime open a cache's files for the step's user.
func (e entry) replace(create func(temp string) error) error {
	err := e.root.MkdirAll(path.Dir(e.name), 0o755)
	if err != nil {
		return err
	}
	temp := ".slipway-" + rand.Text()
	err = create(temp)
	if err == nil {
		err = e.root.Rename(temp, e.name)
	}
	if err != nil {
		_ = e.root.Remove(temp) // it may not exist
	}
	return err
}

func (e entry) equals(other entry, otherInfo fs.FileInfo) bool {
	const compared = fs.ModeType | 0o100
	info, err := e.root.Lstat(e.name)
	if err != nil || info.Size() != otherInfo.Size() || info.Mode()&compared != otherInfo.Mode()&compared {
		return false
	}
	sum := sha256.New()
	otherSum := sha256.New()
	err = errors.Join(e.writeTo(sum), other.writeTo(otherSum))
	return err == nil && bytes.Equal(sum.Sum(nil), otherSum.Sum(nil))
}

func (e entry) writeTo(w io.Writer) error {
	f, err := e.root.OpenFile(e.name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", e.name)
	}
	_, err = io.CopyN(w, f, info.Size())
	return err
}
