package volumesync

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// receiver applies passes to a directory.
type receiver struct {
	root string
	// directories has their attributes, which are set after their files. touched names those that need it.
	directories map[string]*tar.Header
	touched     map[string]bool
	// lost counts the extended attributes and device files that the host does not allow.
	lost   int
	buffer []byte
}

func newReceiver(root string) *receiver {
	return &receiver{root: root, directories: map[string]*tar.Header{}, touched: map[string]bool{}, buffer: make([]byte, bufferSize)}
}

// receive applies an archive, and returns once the result is on disk.
func (r *receiver) receive(in io.Reader) error {
	if err := Entries(in, r.apply); err != nil {
		return err
	}
	for dir := range r.touched {
		h := r.directories[dir]
		if h == nil {
			continue
		}
		if err := r.setAttributes(dir, h); err != nil {
			return err
		}
	}
	clear(r.touched)
	return r.sync()
}

// sync flushes the file system of the root, and those of its children, which are mounts in a move.
func (r *receiver) sync() error {
	synced := map[uint64]bool{}
	dirs := []string{r.root}
	for dir := range r.directories {
		if path.Dir(dir) == r.root {
			dirs = append(dirs, dir)
		}
	}
	for _, dir := range dirs {
		fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		var st unix.Stat_t
		err = unix.Fstat(fd, &st)
		if err == nil && !synced[st.Dev] {
			synced[st.Dev] = true
			err = unix.Syncfs(fd)
		}
		if err := errors.Join(err, unix.Close(fd)); err != nil {
			return err
		}
	}
	return nil
}

// resolve refuses a name whose parent is not a directory of the archive, and so any path through a link.
func (r *receiver) resolve(name string) (string, error) {
	full := path.Join(r.root, name)
	parent := path.Dir(full)
	inside := full == r.root || parent == r.root || r.directories[parent] != nil
	if !filepath.IsLocal(name) || !inside {
		return "", errors.New("the archive has a file outside its directories")
	}
	r.touched[parent] = true
	return full, nil
}

func (r *receiver) apply(h *tar.Header, body io.Reader) error {
	full, err := r.resolve(h.Name)
	if err != nil {
		return err
	}
	op := h.PAXRecords[opRecord]
	switch {
	case h.Typeflag == tar.TypeDir:
		return r.makeDirectory(full, h)
	case full == r.root:
		return errors.New("the top of the archive is not a directory")
	case op == opPatch:
		return r.write(full, h, func(f *os.File) error { return r.patch(f, body) })
	}
	err = os.Remove(full)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	delete(r.directories, full)
	switch {
	case op == opDelete:
		return nil
	case h.Typeflag == tar.TypeReg:
		return r.write(full, h, func(f *os.File) error { return r.fill(f, body, h.Size, op == opSparse) })
	case h.Typeflag != tar.TypeLink:
		return r.makeSpecial(full, h)
	}
	source, err := r.resolve(h.Linkname)
	if err != nil {
		return err
	}
	if r.directories[source] != nil {
		return errors.New("the archive has a hard link to a directory")
	}
	if op == opRename {
		return os.Rename(source, full)
	}
	return os.Link(source, full)
}

func (r *receiver) makeDirectory(full string, h *tar.Header) error {
	info, err := os.Lstat(full)
	if err != nil || !info.IsDir() {
		err = os.Mkdir(full, 0o700)
	}
	if err != nil {
		return err
	}
	r.directories[full] = h
	r.touched[full] = true
	return nil
}

func (r *receiver) makeSpecial(full string, h *tar.Header) error {
	device := int(unix.Mkdev(uint32(h.Devmajor), uint32(h.Devminor)))
	var err error
	switch h.Typeflag {
	case tar.TypeSymlink:
		err = os.Symlink(h.Linkname, full)
	case tar.TypeFifo:
		err = unix.Mkfifo(full, 0o600)
	case tar.TypeChar:
		err = unix.Mknod(full, unix.S_IFCHR, device)
	case tar.TypeBlock:
		err = unix.Mknod(full, unix.S_IFBLK, device)
	default:
		err = fmt.Errorf("the archive has a file of the unknown type %q", h.Typeflag)
	}
	if device != 0 && errors.Is(err, unix.EPERM) {
		r.lost++
		return nil
	}
	if err != nil {
		return err
	}
	return r.setAttributes(full, h)
}

func (r *receiver) write(full string, h *tar.Header, change func(*os.File) error) error {
	f, err := os.OpenFile(full, os.O_WRONLY|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o600)
	if err != nil {
		return err
	}
	err = change(f)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return r.setAttributes(full, h)
}

var zeros [blockSize]byte

func (r *receiver) fill(f *os.File, body io.Reader, size int64, sparse bool) error {
	if err := r.copyAt(f, body, 0, size, sparse); err != nil {
		return err
	}
	return f.Truncate(size)
}

func (r *receiver) copyAt(f *os.File, body io.Reader, offset, size int64, skipZeros bool) error {
	unit := bufferSize
	if skipZeros {
		unit = blockSize
	}
	for size > 0 {
		data := r.buffer[:min(size, bufferSize)]
		if _, err := io.ReadFull(body, data); err != nil {
			return err
		}
		for piece := range slices.Chunk(data, unit) {
			hole := skipZeros && bytes.Equal(piece, zeros[:len(piece)])
			if !hole {
				if _, err := f.WriteAt(piece, offset); err != nil {
					return err
				}
			}
			offset += int64(len(piece))
		}
		size -= int64(len(data))
	}
	return nil
}

func (r *receiver) patch(f *os.File, body io.Reader) error {
	var size int64
	if err := binary.Read(body, binary.BigEndian, &size); err != nil {
		return err
	}
	for {
		var extent struct{ Offset, Length int64 }
		err := binary.Read(body, binary.BigEndian, &extent)
		if errors.Is(err, io.EOF) {
			return f.Truncate(size)
		}
		if err != nil {
			return err
		}
		if err := r.copyAt(f, body, extent.Offset, extent.Length, false); err != nil {
			return err
		}
	}
}

// setAttributes sets the owner first, because that clears the setuid bit and file capabilities.
func (r *receiver) setAttributes(full string, h *tar.Header) error {
	if err := os.Lchown(full, h.Uid, h.Gid); err != nil {
		return err
	}
	if err := r.setXattrs(full, h); err != nil {
		return err
	}
	if h.Typeflag != tar.TypeSymlink {
		if err := unix.Chmod(full, uint32(h.Mode&0o7777)); err != nil {
			return err
		}
	}
	modified, err := unix.TimeToTimespec(h.ModTime)
	if err != nil {
		return err
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, full, []unix.Timespec{modified, modified}, unix.AT_SYMLINK_NOFOLLOW)
}

func (r *receiver) setXattrs(full string, h *tar.Header) error {
	present, err := xattrNames(full) // from an earlier pass, or a default ACL
	if err != nil {
		return err
	}
	for _, name := range present {
		_ = unix.Lremovexattr(full, name) // the host may keep labels of its own
	}
	for record, value := range h.PAXRecords {
		name, ok := strings.CutPrefix(record, xattrRecord)
		if !ok {
			continue
		}
		err := unix.Lsetxattr(full, unescapeXattr.Replace(name), []byte(value), 0)
		if errors.Is(err, unix.ENOTSUP) || errors.Is(err, unix.EPERM) {
			r.lost++
		} else if err != nil {
			return err
		}
	}
	return nil
}
