package engines

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// mountTable holds the directories of attempts that are visible in a running engine. The engine
// can change its root file system at any time, so no path in it is ever followed: mounts are
// placed and removed through descriptors.
type mountTable struct {
	userns *os.File
	root   int // the host's ID of the engine's root user
	byPath map[string]*mounted
	// points holds the paths of all mounts since the engine was last without attempts.
	points []string
}

type mounted struct {
	tree   *os.File
	parent *os.File // the directory with the mount point
	users  int      // concurrent attempts may share a cache
}

// workAttr returns how a workspace or cache is mounted. The ID mapping gives each file the same
// owner in the step and in the engine. A device node would give the engine that device of the host.
func (t *mountTable) workAttr(m Mount) unix.MountAttr {
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(t.userns.Fd())}
	if m.NoDevices {
		attr.Attr_clr = restrictions
	} else {
		attr.Attr_set |= unix.MOUNT_ATTR_NODEV | unix.MOUNT_ATTR_NOSUID
	}
	return attr
}

// addAll mounts an attempt's directories, and returns their targets, also after an error.
func (t *mountTable) addAll(a Attempt) (targets []string, err error) {
	for i, m := range a.Mounts {
		if m.Target != m.Source && !createPoint(a.Mounts[:i], m.Target) {
			continue
		}
		if err := t.add(m, t.workAttr(m)); err != nil {
			return targets, err
		}
		targets = append(targets, m.Target)
	}
	if a.Sockets == "" {
		return targets, nil
	}
	readOnly := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY, Attr_clr: restrictions} // only the gateway writes there
	if err := t.add(Mount{Source: a.Sockets, Target: a.Sockets}, readOnly); err != nil {
		return targets, err
	}
	return append(targets, a.Sockets), nil
}

// createPoint creates a mount point in the source of the mount that contains it. It reports
// false if a file or symbolic link of the repository is in the way.
func createPoint(earlier []Mount, target string) bool {
	for _, m := range slices.Backward(earlier) {
		rest, below := strings.CutPrefix(target, m.Target+"/")
		if !below {
			continue
		}
		dir, err := openDirs(m.Source, rest, 0)
		return err == nil && dir.Close() == nil
	}
	return false
}

func (t *mountTable) add(m Mount, attr unix.MountAttr) error {
	if known := t.byPath[m.Target]; known != nil {
		known.users++
		return nil
	}
	tree, err := cloneTree(m.Source, attr)
	if err != nil {
		return err
	}
	point := m.Target
	if rest, ok := strings.CutPrefix(point, "/var/run/"); ok {
		point = "/run/" + rest // the one link of the root that an agent's paths can contain
	}
	t.points = append(t.points, point)
	parent, err := place(tree, point, t.root)
	if err != nil {
		return errors.Join(fmt.Errorf("cannot mount %s: %w", m.Target, err), tree.Close())
	}
	t.byPath[m.Target] = &mounted{tree: tree, parent: parent, users: 1}
	return nil
}

// place attaches a mount at a path of the engine, and returns the directory above it.
func place(tree *os.File, target string, owner int) (parent *os.File, err error) {
	point, err := openDirs(rootDir, target, owner)
	if err != nil {
		return nil, err
	}
	defer point.Close()
	if parent, err = openDirs(rootDir, filepath.Dir(target), owner); err != nil {
		return nil, err
	}
	err = unix.MoveMount(int(tree.Fd()), "", int(point.Fd()), "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
	if err != nil {
		return nil, errors.Join(err, parent.Close())
	}
	return parent, nil
}

// openDirs opens a directory below top, and creates the missing ones for owner. It refuses
// symbolic links.
func openDirs(top, path string, owner int) (*os.File, error) {
	const flags = unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC
	dir, err := unix.Open(top, flags, 0)
	if err != nil {
		return nil, err
	}
	for _, name := range strings.FieldsFunc(filepath.Clean("/"+path), func(r rune) bool { return r == '/' }) {
		created := unix.Mkdirat(dir, name, 0o755) == nil
		next, err := unix.Openat(dir, name, flags|unix.O_NOFOLLOW, 0)
		_ = unix.Close(dir)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		dir = next
		if created {
			if err := unix.Fchownat(dir, "", owner, owner, unix.AT_EMPTY_PATH); err != nil {
				return nil, errors.Join(err, unix.Close(dir))
			}
		}
	}
	return os.NewFile(uintptr(dir), path), nil
}

// removeAll undoes addAll.
func (t *mountTable) removeAll(targets []string) (err error) {
	for _, target := range slices.Backward(targets) {
		m := t.byPath[target]
		if m.users--; m.users > 0 {
			continue
		}
		delete(t.byPath, target)
		// EINVAL: the mount has gone with its mount point.
		if failed := unix.Unmount(fmt.Sprintf("/proc/self/fd/%d", m.tree.Fd()), unix.MNT_DETACH); !errors.Is(failed, unix.EINVAL) {
			err = errors.Join(err, failed)
		}
		// This also detaches the engine's copy, if the engine has mounted something below it.
		_ = unix.Unlinkat(int(m.parent.Fd()), filepath.Base(target), unix.AT_REMOVEDIR)
		err = errors.Join(err, m.tree.Close(), m.parent.Close())
	}
	return err
}
