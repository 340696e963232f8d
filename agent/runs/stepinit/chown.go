package stepinit

import (
	"errors"
	"io/fs"
	"os"
	"strconv"
	"syscall"
)

// GiveVerb is the chown subcommand. It transfers the contents of the directory in the second
// argument to the owner of the init binary, which is the agent's user. It runs as root in a
// container, to recover files that steps created as root.
const GiveVerb = "give"

// OwnVerb is the subcommand for the opposite direction. It transfers the contents of the directory in the second
// argument to the user and group IDs in the third and fourth.
const OwnVerb = "own"

// own implements OwnVerb.
func own(dir, user, group string) error {
	uid, userErr := strconv.Atoi(user)
	gid, groupErr := strconv.Atoi(group)
	if userErr != nil || groupErr != nil {
		return errors.Join(userErr, groupErr)
	}
	return chownTree(dir, func(in *os.Root, e fs.DirEntry) error { return in.Lchown(e.Name(), uid, gid) })
}

// Give implements GiveVerb.
func Give(dir string) error {
	self, err := os.Stat("/proc/self/exe") // its owner's ID is correct in any user namespace
	if err != nil {
		return err
	}
	return giveTree(dir, int(self.Sys().(*syscall.Stat_t).Uid))
}

func giveTree(dir string, uid int) error {
	return chownTree(dir, func(in *os.Root, e fs.DirEntry) error { return giveEntry(in, e, uid) })
}

// chownFunc changes one entry of a directory.
type chownFunc func(in *os.Root, e fs.DirEntry) error

func chownTree(dir string, chown chownFunc) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	return errors.Join(chownEntries(root, chown), root.Close())
}

// chownEntries resolves each name in an os.Root of its parent, because a leftover process of the
// step could replace any entry with a symlink.
func chownEntries(in *os.Root, chown chownFunc) error {
	entries, err := readRoot(in)
	for _, e := range entries {
		if err := chownEntry(in, e, chown); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return err
}

// readRoot avoids Root.FS, which would link more of os into the init.
func readRoot(root *os.Root) ([]fs.DirEntry, error) {
	dir, err := root.Open(".")
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.ReadDir(-1)
}

func chownEntry(in *os.Root, e fs.DirEntry, chown chownFunc) error {
	if e.IsDir() {
		sub, err := in.OpenRoot(e.Name())
		if err != nil {
			return err
		}
		err = errors.Join(chownEntries(sub, chown), sub.Close())
		if err != nil {
			return err
		}
	}
	return chown(in, e)
}

func giveEntry(in *os.Root, e fs.DirEntry, uid int) error {
	access := fs.FileMode(0o400) // the agent only reads or replaces a file, and a later step must get its mode
	switch {
	case e.IsDir():
		access = 0o700
	case !e.Type().IsRegular():
		return nil
	}
	info, err := in.Lstat(e.Name())
	if err != nil {
		return err
	}
	// Drop setuid, or the file would now run as the agent's user.
	return errors.Join(in.Lchown(e.Name(), uid, -1), in.Chmod(e.Name(), info.Mode().Perm()|access))
}
