package stepinit

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// GiveVerb is the chown subcommand. It transfers the contents of the directory in the second
// argument to the owner of the init binary, which is the agent's user. It runs as root in a
// container, to recover files that steps created as root.
const GiveVerb = "give"

// Give implements GiveVerb.
func Give(dir string) error {
	own, err := os.Stat("/proc/self/exe") // its owner's ID is correct in any user namespace
	if err != nil {
		return err
	}
	return chownTree(dir, int(own.Sys().(*syscall.Stat_t).Uid))
}

func chownTree(dir string, uid int) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	return errors.Join(chownEntries(root, uid), root.Close())
}

// chownEntries resolves each name in an os.Root of its parent, because a leftover process of the
// step could replace any entry with a symlink.
func chownEntries(in *os.Root, uid int) error {
	entries, err := fs.ReadDir(in.FS(), ".")
	for _, e := range entries {
		if err := chownEntry(in, e, uid); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return err
}

func chownEntry(in *os.Root, e fs.DirEntry, uid int) error {
	access := fs.FileMode(0o600)
	switch {
	case e.IsDir():
		access = 0o700
		sub, err := in.OpenRoot(e.Name())
		if err != nil {
			return err
		}
		if err := errors.Join(chownEntries(sub, uid), sub.Close()); err != nil {
			return err
		}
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
