package workspacefiles

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// mover moves files between a workspace and its working copy. They keep their inodes, so neither a step nor a commit
// copies what it has not changed. Steps have written to both, so no link may lead out of either.
type mover struct{ workspace, stored *os.Root }

func (w Workspace) open(use func(mover) error) error {
	workspace, err := os.OpenRoot(w.Dir)
	if err != nil {
		return err
	}
	defer workspace.Close()
	stored, err := os.OpenRoot(w.Copy)
	if err != nil {
		return err
	}
	defer stored.Close()
	return use(mover{workspace, stored})
}

// directory is one that stays in the workspace, while some of its entries move.
type directory struct {
	Path     string
	Mode     uint32
	Modified int64
}

func (m mover) removeSources() error {
	links, err := fs.ReadDir(m.stored.FS(), removedDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, link := range links {
		var name string
		name, err = m.stored.Readlink(path.Join(removedDir, link.Name()))
		if err == nil {
			err = m.workspace.RemoveAll(name)
		}
		if err != nil {
			return err
		}
	}
	return err
}

// moveIn empties filesDir. It adds the directories that both sides have to dirs.
func (m mover) moveIn(ctx context.Context, dirs map[string]directory) error {
	info, err := m.stored.Lstat(filesDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return m.mergeDir(ctx, ".", info, dirs)
}

func (m mover) mergeDir(ctx context.Context, dir string, info fs.FileInfo, dirs map[string]directory) error {
	dirs[dir] = directory{Path: dir, Mode: modeOf(info), Modified: info.ModTime().UnixNano()}
	stored := path.Join(filesDir, dir)
	err := openUp(m.stored, stored, modeOf(info))
	if err != nil {
		return err
	}
	entries, err := fs.ReadDir(m.stored.FS(), stored)
	for _, e := range entries {
		if err == nil {
			err = m.merge(ctx, path.Join(dir, e.Name()), dirs)
		}
	}
	err = errors.Join(err, context.Cause(ctx))
	if err != nil {
		return err
	}
	return m.stored.Remove(stored)
}

func (m mover) merge(ctx context.Context, name string, dirs map[string]directory) error {
	stored := path.Join(filesDir, name)
	info, err := m.stored.Lstat(stored)
	if err != nil {
		return err
	}
	existing, err := m.workspace.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	case err != nil:
	case existing.IsDir() && info.IsDir():
		return m.mergeDir(ctx, name, info, dirs)
	default:
		err = m.workspace.RemoveAll(name)
	}
	if err != nil {
		return err
	}
	return rename(m.stored, stored, m.workspace, name)
}

// moveOut fills filesDir and removedDir. It can be repeated after a crash.
func (m mover) moveOut(d *difference) error {
	const partial = filesDir + ".new"
	err := m.noteRemoved(d.Removed)
	if err != nil {
		return err
	}
	for _, dir := range d.Dirs {
		err = errors.Join(openUp(m.workspace, dir.Path, dir.Mode), m.stored.MkdirAll(path.Join(partial, dir.Path), 0o700))
		if err != nil {
			return err
		}
	}
	for _, name := range d.Moved {
		_, err = m.stored.Lstat(path.Join(partial, name))
		if errors.Is(err, fs.ErrNotExist) {
			err = rename(m.workspace, name, m.stored, path.Join(partial, name))
		}
		if err != nil {
			return err
		}
	}
	for _, dir := range slices.Backward(d.Dirs) {
		full := filepath.Join(m.stored.Name(), partial, dir.Path) // the agent has created all of that path
		err = errors.Join(setTime(full, dir.Modified), unix.Chmod(full, dir.Mode&0o7777))
		if err != nil {
			return err
		}
	}
	return m.stored.Rename(partial, filesDir)
}

// noteRemoved leaves the links of earlier steps alone, so that they do not count as this step's changes.
func (m mover) noteRemoved(names []string) error {
	missing := map[string]string{}
	for _, name := range names {
		missing[fmt.Sprintf("%.16x", sha256.Sum256([]byte(name)))] = name
	}
	err := m.stored.MkdirAll(removedDir, 0o755)
	if err != nil {
		return err
	}
	links, err := fs.ReadDir(m.stored.FS(), removedDir)
	for _, link := range links {
		if missing[link.Name()] == "" {
			err = errors.Join(err, m.stored.Remove(path.Join(removedDir, link.Name())))
		}
		delete(missing, link.Name())
	}
	for link, name := range missing {
		err = errors.Join(err, m.stored.Symlink(name, path.Join(removedDir, link)))
	}
	return err
}

func modeOf(info fs.FileInfo) uint32 {
	st, _ := info.Sys().(*syscall.Stat_t) // always on Linux
	return st.Mode
}

// openUp lets an agent without root change a directory.
func openUp(root *os.Root, name string, mode uint32) error {
	if mode&0o700 == 0o700 {
		return nil
	}
	return root.Chmod(name, fs.FileMode(mode).Perm()|0o700)
}

// rename also moves a read-only directory, whose entry for its parent changes.
func rename(from *os.Root, name string, to *os.Root, target string) error {
	err := renameAt(from, name, to, target)
	if errors.Is(err, unix.EXDEV) {
		return errors.New("the directories work and cache of the agent are on different mounts; put them on one")
	}
	info, statErr := from.Lstat(name)
	if !errors.Is(err, fs.ErrPermission) || statErr != nil || !info.IsDir() {
		return err
	}
	err = openUp(from, name, modeOf(info))
	if err == nil {
		err = renameAt(from, name, to, target)
	}
	if err != nil {
		return err
	}
	return to.Chmod(target, info.Mode())
}

func renameAt(from *os.Root, name string, to *os.Root, target string) error {
	source, err := from.Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer source.Close()
	destination, err := to.Open(path.Dir(target))
	if err != nil {
		return err
	}
	defer destination.Close()
	err = unix.Renameat(int(source.Fd()), path.Base(name), int(destination.Fd()), path.Base(target))
	if err != nil {
		return &os.PathError{Op: "move", Path: name, Err: err}
	}
	return nil
}
