package volumesync

import (
	"archive/tar"
	"errors"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// settleTime exceeds the resolution of file times. A write within it after another may leave them unchanged.
const settleTime = time.Second

// stamp changes whenever a file does.
type stamp struct {
	inode        inode
	mode         uint32
	size         int64
	mtime, ctime int64
	linked       bool // a regular file has several names
}

type inode struct{ device, number uint64 }

func stampOf(st *unix.Stat_t) stamp {
	s := stamp{inode: inode{st.Dev, st.Ino}, mode: st.Mode, size: st.Size, mtime: st.Mtim.Nano(), ctime: st.Ctim.Nano()}
	s.linked = s.kind() == unix.S_IFREG && st.Nlink > 1
	return s
}

func (s stamp) kind() uint32 { return s.mode & unix.S_IFMT }

func (s stamp) recent() bool { return time.Since(time.Unix(0, s.ctime)).Abs() < settleTime }

// file is a name in the tree.
type file struct {
	name string
	stamp
	// first is an earlier name of the same regular file.
	first string
}

// vanished reports whether an error means that a writer has removed or replaced the file.
func vanished(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP)
}

// scan lists a tree, parents first. It leaves out sockets, which are useless without their process.
func scan(root string) ([]file, error) {
	var files []file
	firstNames := map[inode]string{}
	var visit func(name string) error
	visit = func(name string) error {
		var st unix.Stat_t
		if err := unix.Lstat(path.Join(root, name), &st); err != nil {
			return err
		}
		f := file{name: name, stamp: stampOf(&st)}
		if f.linked {
			f.first = firstNames[f.inode]
		}
		if f.linked && f.first == "" {
			firstNames[f.inode] = name
		}
		if f.kind() != unix.S_IFSOCK {
			files = append(files, f)
		}
		if f.kind() != unix.S_IFDIR {
			return nil
		}
		children, err := readNames(path.Join(root, name))
		if err != nil {
			return err
		}
		for _, child := range children {
			err := visit(path.Join(name, child))
			if err != nil && !vanished(err) {
				return err
			}
		}
		return nil
	}
	err := visit(".")
	return files, err
}

func readNames(dir string) ([]string, error) {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	names, err := f.Readdirnames(0)
	slices.Sort(names)
	return names, err
}

var typeFlags = map[uint32]byte{
	unix.S_IFREG: tar.TypeReg, unix.S_IFDIR: tar.TypeDir, unix.S_IFLNK: tar.TypeSymlink,
	unix.S_IFIFO: tar.TypeFifo, unix.S_IFCHR: tar.TypeChar, unix.S_IFBLK: tar.TypeBlock,
}

// describe returns the header of a file.
func describe(root, name string, st *unix.Stat_t) (*tar.Header, error) {
	full := path.Join(root, name)
	h := &tar.Header{
		Format: tar.FormatPAX, Typeflag: typeFlags[st.Mode&unix.S_IFMT], Name: "./" + name,
		Mode: int64(st.Mode &^ unix.S_IFMT), Uid: int(st.Uid), Gid: int(st.Gid), ModTime: time.Unix(st.Mtim.Unix()),
		Devmajor: int64(unix.Major(st.Rdev)), Devminor: int64(unix.Minor(st.Rdev)), PAXRecords: map[string]string{},
	}
	var err error
	switch h.Typeflag {
	case tar.TypeReg:
		h.Size = st.Size
	case tar.TypeDir:
		h.Name = strings.TrimSuffix(h.Name, "/.") + "/"
	case tar.TypeSymlink:
		h.Linkname, err = os.Readlink(full)
	}
	if errors.Is(err, unix.EINVAL) { // it is no longer a link
		return nil, unix.ENOENT
	}
	if err != nil {
		return nil, err
	}
	attributes, err := xattrNames(full)
	if err != nil {
		return nil, err
	}
	for _, attribute := range attributes {
		value := make([]byte, maxXattr)
		n, err := unix.Lgetxattr(full, attribute, value)
		if errors.Is(err, unix.ENODATA) {
			continue
		}
		if err != nil {
			return nil, err
		}
		h.PAXRecords[xattrRecord+escapeXattr.Replace(attribute)] = string(value[:n])
	}
	return h, nil
}

// maxXattr is the kernel's limit for a value, and for the list of names.
const maxXattr = 64 << 10

// xattrNames leaves out the SELinux label, which belongs to the host.
func xattrNames(full string) ([]string, error) {
	size, err := unix.Llistxattr(full, nil)
	if size == 0 || errors.Is(err, unix.ENOTSUP) {
		return nil, nil
	}
	list := make([]byte, maxXattr)
	size, err = unix.Llistxattr(full, list)
	if err != nil {
		return nil, err
	}
	names := strings.Split(string(list[:size]), "\x00")
	return slices.DeleteFunc(names, func(name string) bool { return name == "" || name == "security.selinux" }), nil
}
