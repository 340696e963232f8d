package cachefiles

import (
	"errors"
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"
)

// CreateMountPoint creates Dir in the workspace.
func (m Mount) CreateMountPoint() error {
	workspace, err := os.OpenRoot(m.Workspace)
	if err != nil {
		return err
	}
	defer workspace.Close()
	return workspace.MkdirAll(m.Dir, 0o755)
}

// MoveIn moves the cache's directory to Dir, which must be missing or empty.
func (m Mount) MoveIn() error {
	err := m.CreateMountPoint()
	if err != nil {
		return err
	}
	return m.inParent(func(parent int, name string) error { return unix.Renameat(unix.AT_FDCWD, m.Source, parent, name) })
}

// MoveOut makes the directory at Dir the cache's again, unless that has happened already. If the step has
// left no directory there, the cache is empty.
func (m Mount) MoveOut() error {
	_, err := os.Lstat(m.Source)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// With the slash, the name must be that of a directory, and not of a link to one.
	err = m.inParent(func(parent int, name string) error { return unix.Renameat(parent, name+"/", unix.AT_FDCWD, m.Source) })
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		err = os.Mkdir(m.Source, 0o777)
	}
	if err != nil {
		return err
	}
	_ = os.Chmod(m.Source, 0o777) // a directory that the step has created again must suit any container's user
	return nil
}

func (m Mount) inParent(use func(parent int, name string) error) error {
	parent, err := os.OpenInRoot(m.Workspace, path.Dir(m.Dir)+"/.")
	if err != nil {
		return err
	}
	defer parent.Close()
	return use(int(parent.Fd()), path.Base(m.Dir))
}
