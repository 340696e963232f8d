package workspacefiles

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Unchanged finds the sources that a step has left as the checkout wrote them. The checkout of a dependent can take those
// instead of writing them again.
type Unchanged struct{ state *state }

// Len returns the number of all sources, including the changed ones.
func (u *Unchanged) Len() int { return len(u.state.Sources) }

// Move moves the unchanged sources from a workspace to a new directory, which corresponds to the checkout's root.
// It skips what it cannot verify or move, so the caller must complete the checkout.
func (u *Unchanged) Move(workspace, to string) {
	name := path.Clean(u.state.CheckoutPath)
	at := slices.IndexFunc(u.state.Sources, func(s source) bool { return s.Path == name })
	if at < 0 {
		return
	}
	root, err := os.OpenRoot(workspace)
	if err != nil {
		return
	}
	defer root.Close()
	dir, err := root.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return
	}
	defer dir.Close()
	unchanged, _ := u.unchangedChildren(dir, at, to)
	moveEntries(dir, unchanged, to)
}

// unchangedChildren returns the entries of a directory in which nothing has changed at any depth, and whether those are all
// of its sources. It moves the unchanged parts of the other entries.
func (u *Unchanged) unchangedChildren(dir *os.File, at int, to string) (names []string, all bool) {
	all = true
	end := u.endOf(at)
	for child := at + 1; child < end; child = u.endOf(child) {
		if u.isUnchanged(dir, child, to) {
			names = append(names, path.Base(u.state.Sources[child].Path))
		} else {
			all = false
		}
	}
	return names, all
}

// endOf returns the index that follows a source and everything below it.
func (u *Unchanged) endOf(at int) int {
	sources := u.state.Sources
	end := at + 1
	if sources[at].Path == "." {
		return len(sources)
	}
	if isDir(sources[at].Mode) {
		prefix := sources[at].Path + "/"
		for end < len(sources) && strings.HasPrefix(sources[end].Path, prefix) {
			end++
		}
	}
	return end
}

// isUnchanged reports whether a source can move with everything below it. to is the destination of its parent.
// The change time also reveals a new owner, hard link or extended attribute, which a step on another host would not get.
func (u *Unchanged) isUnchanged(parent *os.File, at int, to string) bool {
	s := &u.state.Sources[at]
	name := path.Base(s.Path)
	var st unix.Stat_t
	err := unix.Fstatat(int(parent.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW)
	if err != nil {
		return false
	}
	untouched := !s.Replaced && st.Mode == s.Mode && st.Ctim.Nano() < u.state.Since
	if !isDir(s.Mode) {
		untouched = untouched && !s.Dirty && st.Size == s.Size && st.Mtim.Nano() == u.state.timeOf(at)
		if untouched {
			s.scanned = identityOf(&st)
		}
		return untouched
	}
	fd, err := unix.Openat(int(parent.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	to = filepath.Join(to, name)
	unchanged, all := u.unchangedChildren(dir, at, to)
	if untouched && all && hasEntries(dir, len(unchanged)) {
		return true
	}
	moveEntries(dir, unchanged, to)
	return false
}

func hasEntries(dir *os.File, count int) bool {
	names, err := dir.Readdirnames(-1)
	return err == nil && len(names) == count
}

// moveEntries creates the destination with the mode that git gives a directory.
func moveEntries(dir *os.File, names []string, to string) {
	if len(names) == 0 || os.MkdirAll(to, 0o777) != nil {
		return
	}
	for _, name := range names {
		_ = unix.Renameat(int(dir.Fd()), name, unix.AT_FDCWD, filepath.Join(to, name)) // the checkout writes what is missing
	}
}

// Follows reports whether an attempt is one of the step's ancestors.
func (s *Start) Follows(attempt ci.AttemptID) bool { return slices.Contains(s.writers, attempt) }

// Reuse tells Scan that the checkout has taken an ancestor's unchanged sources, so that it does not read them again.
func (s *Start) Reuse(u *Unchanged) { s.reused = u.state.Sources }
