package workspacefiles

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

// source is a file, link or directory of the checkout.
type source struct {
	Path string // "." for the workspace itself
	Mode uint32 // as in stat(2)
	Size int64
	Sum  xxh3.Uint128 // of the content, the link's target or the directory's names
	// First is its time in the oldest run of a series, and Changed is that of its last change since then, or 0.
	First, Changed int64
	// Replaced means that the step started with another file. Dirty means that it ended with another content or time.
	Replaced, Dirty bool
	// NoGit is set for a directory in which the checkout has no .git.
	NoGit bool

	scanned identity
}

// identity tells a file from one that has replaced it.
type identity struct {
	device, inode uint64
	modified      int64 // 0 for a directory
}

func identityOf(st *unix.Stat_t) identity {
	if isDir(st.Mode) {
		return identity{device: st.Dev, inode: st.Ino}
	}
	return identity{st.Dev, st.Ino, st.Mtim.Nano()}
}

func isDir(mode uint32) bool  { return mode&unix.S_IFMT == unix.S_IFDIR }
func isLink(mode uint32) bool { return mode&unix.S_IFMT == unix.S_IFLNK }
func isFile(mode uint32) bool { return mode&unix.S_IFMT == unix.S_IFREG }

// equals ignores the permissions that depend on a host's umask.
func (s *source) equals(other *source) bool {
	const compared = unix.S_IFMT | 0o100
	return s.Path == other.Path && s.Sum == other.Sum && s.Mode&compared == other.Mode&compared
}

// isFileOf reports whether a scanned source is a file or link that Unchanged.Move has verified.
func (s *source) isFileOf(moved *source) bool {
	return !isDir(s.Mode) && s.scanned == moved.scanned && s.Size == moved.Size && s.Path == moved.Path
}

// allowsMode also accepts the permissions that the runtime adds for a step whose user is not the owner.
func (s *source) allowsMode(found uint32) bool {
	opened := s.Mode | 0o666
	if isDir(s.Mode) || s.Mode&0o100 != 0 {
		opened |= 0o777
	}
	return found == s.Mode || found == opened
}

// gitDir is no source in any directory of a checkout. See repository.go.
const gitDir = ".git"

// scanner reads a workspace in which no process is running. The caller must call close.
type scanner struct {
	dir    string
	buffer []byte
	hash   *xxh3.Hasher
	// parent is the open directory of the last name, or -1. Resolving the full path of each file would double the cost of a scan.
	parent     int
	parentName string
	// reused has the sources of the ancestor whose unchanged files are in the checkout.
	reused []source
}

func newScanner(dir string) *scanner {
	return &scanner{dir: dir, buffer: make([]byte, 256<<10), hash: xxh3.New(), parent: -1}
}

func (s *scanner) close() {
	if s.parent >= 0 {
		_ = unix.Close(s.parent)
		s.parent = -1
	}
}

// at calls use with the open parent of a name, and the name's last element.
func (s *scanner) at(op, name string, use func(parent int, base string) error) (err error) {
	dir, base := path.Split(name)
	if s.parent < 0 || dir != s.parentName {
		s.close()
		s.parentName = dir
		s.parent, err = unix.Open(filepath.Join(s.dir, dir), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	}
	if err == nil {
		err = use(s.parent, base)
	}
	if err != nil {
		return &os.PathError{Op: op, Path: filepath.Join(s.dir, name), Err: err}
	}
	return nil
}

func (s *scanner) stat(name string) (st unix.Stat_t, _ error) {
	err := s.at("lstat", name, func(parent int, base string) error { return unix.Fstatat(parent, base, &st, unix.AT_SYMLINK_NOFOLLOW) })
	return st, err
}

func (s *scanner) setTime(name string, modified int64) error {
	return s.at("utimes", name, func(parent int, base string) error { return setTimeAt(parent, base, modified) })
}

func (s *scanner) list(name string) ([]string, error) {
	dir, err := os.OpenFile(filepath.Join(s.dir, name), os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	slices.Sort(names)
	return names, err
}

// sum returns source.Sum of a file or a link.
func (s *scanner) sum(name string, mode uint32) (xxh3.Uint128, error) {
	if isLink(mode) {
		target, err := os.Readlink(filepath.Join(s.dir, name))
		return xxh3.HashString128(target), err
	}
	s.hash.Reset()
	err := s.at("read", name, s.hashFile)
	return s.hash.Sum128(), err
}

// hashFile avoids os.File, whose further system calls cost as much as reading a small file.
func (s *scanner) hashFile(parent int, base string) error {
	file, err := unix.Openat(parent, base, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(file) }()
	for {
		n, err := unix.Read(file, s.buffer)
		if n <= 0 {
			return err
		}
		_, _ = s.hash.Write(s.buffer[:n]) // never fails
	}
}

// scan appends a path of a checkout, and everything below it.
func (s *scanner) scan(ctx context.Context, sources []source, name string) ([]source, error) {
	st, err := s.stat(name)
	if err != nil {
		return nil, err
	}
	found := source{Path: name, Mode: st.Mode, Size: st.Size, scanned: identityOf(&st)}
	if len(sources) < len(s.reused) && found.isFileOf(&s.reused[len(sources)]) {
		found.Sum = s.reused[len(sources)].Sum
		return append(sources, found), nil
	}
	if !isDir(st.Mode) {
		found.Sum, err = s.sum(name, st.Mode)
		return append(sources, found), err
	}
	names, err := s.list(name)
	if err != nil {
		return nil, err
	}
	found.NoGit = !slices.Contains(names, gitDir)
	names = slices.DeleteFunc(names, func(child string) bool { return child == gitDir })
	found.Sum = xxh3.HashString128(strings.Join(names, "/"))
	sources = append(sources, found)
	for _, child := range names {
		sources, err = s.scan(ctx, sources, path.Join(name, child))
		if err != nil {
			return nil, err
		}
	}
	return sources, context.Cause(ctx)
}

func indexOf(sources []source) map[string]int {
	index := make(map[string]int, len(sources))
	for i := range sources {
		index[sources[i].Path] = i
	}
	return index
}
