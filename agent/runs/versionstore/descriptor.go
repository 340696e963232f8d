package versionstore

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// descriptor is an open file or directory. Steps control the contents of a working copy, so each name is
// resolved in its open parent, and no symbolic link is followed.
type descriptor int

const workingDir descriptor = unix.AT_FDCWD

func pathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// open does not block if the name has become a pipe.
func (d descriptor) open(name string, flags int, mode uint32) (descriptor, error) {
	fd, err := unix.Openat(int(d), name, flags|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, mode)
	return descriptor(fd), pathError("open", name, err)
}

func (d descriptor) openDir(name string) (descriptor, error) {
	return d.open(name, unix.O_RDONLY|unix.O_DIRECTORY, 0)
}

func (d descriptor) close() { _ = unix.Close(int(d)) }

// ReadAt implements io.ReaderAt.
func (d descriptor) ReadAt(p []byte, offset int64) (total int, _ error) {
	for total < len(p) {
		n, err := unix.Pread(int(d), p[total:], offset+int64(total))
		if err != nil {
			return total, err
		}
		if n == 0 {
			return total, io.EOF
		}
		total += n
	}
	return total, nil
}

func (d descriptor) writeAt(p []byte, offset int64) error {
	for len(p) > 0 {
		n, err := unix.Pwrite(int(d), p, offset)
		if err != nil {
			return err
		}
		p = p[n:]
		offset += int64(n)
	}
	return nil
}

// list returns the sorted names in a directory.
func (d descriptor) list(buffer []byte) (names []string, _ error) {
	for {
		n, err := unix.ReadDirent(int(d), buffer)
		if err != nil || n == 0 {
			slices.Sort(names)
			return names, err
		}
		_, _, names = unix.ParseDirent(buffer[:n], -1, names)
	}
}

// stat describes a name in the directory, or d itself for an empty name. It sets no path and no checksum.
func (d descriptor) stat(name string) (entry, error) {
	var st unix.Statx_t
	err := unix.Statx(int(d), name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_EMPTY_PATH, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st)
	if err != nil {
		return entry{}, pathError("stat", name, err)
	}
	e := entry{
		mode: uint32(st.Mode), uid: st.Uid, gid: st.Gid, modified: nanos(st.Mtime),
		inode: inode{number: st.Ino, born: nanos(st.Btime), changed: nanos(st.Ctime)},
	}
	if e.isSymlink() {
		e.target, err = d.readlink(name)
	}
	if !e.isFile() {
		return e, err
	}
	e.hasOmitted = e.mode&setID != 0
	e.mode &^= setID
	e.size = int64(st.Size)
	if st.Nlink > 1 {
		e.group = st.Ino
	}
	return e, nil
}

// setID are the bits that no file of a version has, because its owner can differ on another host.
const setID = unix.S_ISUID | unix.S_ISGID

func nanos(t unix.StatxTimestamp) int64 { return t.Sec*int64(time.Second) + int64(t.Nsec) }

func (d descriptor) readlink(name string) (string, error) {
	var target [maxPath]byte
	n, err := unix.Readlinkat(int(d), name, target[:])
	if err != nil {
		return "", pathError("readlink", name, err)
	}
	return string(target[:n]), nil
}

func (d descriptor) setTime(name string, modified int64) error {
	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, unix.NsecToTimespec(modified)}
	return pathError("utimes", name, unix.UtimesNanoAt(int(d), name, times, unix.AT_SYMLINK_NOFOLLOW))
}

// removeAll also deletes read-only directories, such as those of Go's module cache.
func (d descriptor) removeAll(name string, buffer []byte) error {
	err := unix.Unlinkat(int(d), name, 0)
	if !errors.Is(err, unix.EISDIR) {
		return pathError("remove", name, err)
	}
	dir, err := d.openDir(name)
	if err != nil {
		return err
	}
	defer dir.close()
	_ = unix.Fchmod(int(dir), 0o700) // a removal reports the lack of permission
	names, err := dir.list(buffer)
	if err != nil {
		return err
	}
	for _, child := range names {
		err = dir.removeAll(child, buffer)
		if err != nil {
			return err
		}
	}
	return pathError("remove", name, unix.Unlinkat(int(d), name, unix.AT_REMOVEDIR))
}

// Now returns a time of the file system's clock, in Unix nanoseconds, that separates the earlier changes
// to a working copy from the later ones. That clock is coarse, so Now waits for its next tick.
func Now(workingCopy string) (int64, error) {
	parent := filepath.Dir(workingCopy)
	touch := func() (int64, error) {
		err := os.Chtimes(parent, time.Now(), time.Time{})
		if err != nil {
			return 0, err
		}
		e, err := workingDir.stat(parent + "/.")
		return e.inode.changed, err
	}
	first, err := touch()
	if err != nil {
		return 0, err
	}
	for {
		now, err := touch()
		if err != nil || now != first {
			return now, err
		}
		_ = unix.Nanosleep(&unix.Timespec{Nsec: int64(time.Millisecond)}, nil)
	}
}
