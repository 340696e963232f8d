package versionstore

import (
	"cmp"
	"os"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

// entry is a file, directory or symbolic link of a version, or the record of its deletion.
type entry struct {
	path     string // empty for the root, which is the first entry
	mode     uint32 // type and permissions, as in stat(2); 0 for a deletion
	uid, gid uint32
	modified int64  // Unix time in nanoseconds; weakDeletion or 0 for a deletion
	target   string // of a symbolic link
	writer   uint64 // the stamp of the writer that changed it last
	group    uint64 // equal for the hard links of one file; otherwise 0
	content
	inode inode // meaningful only in an index
	// hasOmitted means that a file in a working copy has a setID bit or extended attributes. It is not stored.
	hasOmitted bool
}

// content locates the bytes of a file. An empty file has the zero value.
type content struct {
	size   int64
	sum    xxh3.Uint128
	pack   uint64
	offset int64
	// mentions lists the workspaces whose paths occur in the bytes, or in the target of a symbolic link.
	mentions string
}

// inode identifies a state of a file. No process can set these values, and each write changes them.
type inode struct {
	number  uint64
	born    int64 // 0 if the file system does not record it
	changed int64
}

// linkKey is equal for entries that are one file. A merge can put unrelated files into one group.
type linkKey struct {
	group    uint64
	sum      xxh3.Uint128
	modified int64
	mode     uint32
}

// privileged reports whether this process can set owners. Otherwise they are stored, but not compared or restored.
var privileged = os.Geteuid() == 0

// emptyRoot returns a directory that any image's user can write.
func emptyRoot() entry {
	return entry{mode: unix.S_IFDIR | 0o777, uid: uint32(os.Geteuid()), gid: uint32(os.Getegid())}
}

func (e *entry) kind() uint32     { return e.mode & unix.S_IFMT }
func (e *entry) isDir() bool      { return e.kind() == unix.S_IFDIR }
func (e *entry) isFile() bool     { return e.kind() == unix.S_IFREG }
func (e *entry) isSymlink() bool  { return e.kind() == unix.S_IFLNK }
func (e *entry) isDeleted() bool  { return e.mode == 0 }
func (e *entry) linkKey() linkKey { return linkKey{e.group, e.sum, e.modified, e.mode} }

// weakDeletion marks the deletion of an entry that neither its writer nor an earlier one had written. The file was only left
// over, so its deletion must not undo a parallel write.
const weakDeletion = 1

// deletion returns the record that e has deleted a path, which is its own or one below it.
func (e *entry) deletion(path string) entry {
	deleted := entry{path: path, writer: e.writer}
	if e.isWeakDeletion() {
		deleted.modified = weakDeletion
	}
	return deleted
}

func (e *entry) isWeakDeletion() bool { return e.isDeleted() && e.modified == weakDeletion }

// prefix begins the paths below a directory.
func (e *entry) prefix() string {
	if e.path == "" {
		return ""
	}
	return e.path + "/"
}

func (c content) equals(other content) bool { return c.size == other.size && c.sum == other.sum }

// matches reports whether found is what a working copy of e may contain.
func (e *entry) matches(found *entry) bool {
	sameTime := !e.isFile() || e.modified == found.modified
	return e.allowsMode(found) && e.allowsOwner(found) && sameTime && e.target == found.target && e.equals(found.content)
}

// allowsMode also accepts the permissions that the runtime adds for a step whose user is not the owner.
func (e *entry) allowsMode(found *entry) bool {
	opened := e.kind() | 0o666 | e.mode&0o111
	if e.isDir() || e.mode&0o100 != 0 {
		opened |= 0o777
	}
	return found.mode == e.mode || found.mode == opened
}

func (e *entry) allowsOwner(found *entry) bool {
	return !privileged || (e.uid == found.uid && e.gid == found.gid)
}

// comparePaths orders paths as a depth-first walk with sorted names visits them.
func comparePaths(a, b string) int {
	if a == b {
		return 0
	}
	for i := range min(len(a), len(b)) {
		switch {
		case a[i] == b[i]:
		case a[i] == '/':
			return -1
		case b[i] == '/':
			return 1
		default:
			return cmp.Compare(a[i], b[i])
		}
	}
	return cmp.Compare(len(a), len(b))
}

func stampOf(writer string) uint64 { return xxh3.HashString(writer) }

// ranksOf numbers the stamps of writers from 1. All other stamps have the rank 0.
func ranksOf(writers []string) map[uint64]int {
	ranks := make(map[uint64]int, len(writers))
	for i, writer := range writers {
		ranks[stampOf(writer)] = i + 1
		ranks[withMark(resetMark, stampOf(writer))] = i + 1
	}
	return ranks
}
