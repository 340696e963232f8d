package docker

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/slipway-ci/slipway/agent/runtime"
)

// own makes folders writable for the image's user. A numeric user gets them. A name that
// the image does not define, or any user of an engine that maps them, means nothing on the
// host, so the directories are opened for all.
func own(ctx context.Context, dirs []string, user string, remapped bool) error {
	uid, gid, numeric := parseUser(user)
	numeric = numeric && !remapped
	if numeric && uid == 0 {
		return nil
	}
	for _, dir := range dirs {
		var err error
		if numeric && os.Geteuid() == 0 {
			err = give(ctx, dir, uid, gid)
		} else {
			err = openUp(ctx, dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// makePointsBelow makes the places at which something is mounted below folders that the
// image's user shall own, and names what it made. The engine would make them, as root.
// What is in the way is left for it to tell.
func makePointsBelow(dirs []string, mounts []runtime.Mount) (made []string) {
	for _, dir := range dirs {
		root, err := os.OpenRoot(dir)
		if err != nil {
			continue
		}
		for _, m := range mounts {
			name, ok := strings.CutPrefix(m.Target, dir+"/")
			if !ok {
				continue
			}
			top := name
			for up := filepath.Dir(name); up != "." && missing(root, up); up = filepath.Dir(up) {
				top = up
			}
			if missing(root, top) && root.MkdirAll(name, 0o755) == nil {
				made = append(made, filepath.Join(dir, top))
			}
		}
		_ = root.Close()
	}
	return made
}

func missing(in *os.Root, name string) bool {
	_, err := in.Lstat(name)
	return errors.Is(err, fs.ErrNotExist)
}

// parseUser reads the user of an image: empty, "1000", "1000:100" or names. The
// group is -1 where it is not a number.
func parseUser(user string) (uid, gid int, numeric bool) {
	u, g, _ := strings.Cut(user, ":")
	if u == "" || u == "root" {
		return 0, 0, true
	}
	uid, err := strconv.Atoi(u)
	if err != nil || uid < 0 {
		return 0, 0, false
	}
	if gid, err = strconv.Atoi(g); err != nil {
		gid = -1
	}
	return uid, gid, true
}

// give hands a folder and what is in it to a user. One that belongs to the user
// already is left alone: a cache may be large.
func give(ctx context.Context, dir string, uid, gid int) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) == uid {
		return nil
	}
	err = inside(ctx, dir, func(in *os.Root, e fs.DirEntry) error { return in.Lchown(e.Name(), uid, gid) })
	if err != nil {
		return err
	}
	return os.Lchown(dir, uid, gid) // last: a crash before that starts over
}

func openUp(ctx context.Context, dir string) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if info.Mode().Perm() == 0o777 {
		return nil
	}
	if err := inside(ctx, dir, openOne); err != nil {
		return err
	}
	return os.Chmod(dir, 0o777)
}

func openOne(in *os.Root, e fs.DirEntry) error {
	info, err := in.Lstat(e.Name())
	if err != nil || info.Mode()&fs.ModeSymlink != 0 {
		return err
	}
	more := fs.FileMode(0o666)
	if info.IsDir() || info.Mode()&0o100 != 0 {
		more = 0o777
	}
	if info.Mode().Perm()|more == info.Mode().Perm() {
		return nil
	}
	return in.Chmod(e.Name(), info.Mode().Perm()|more)
}

// share opens folders, open themselves, in which the steps of another user may have left
// what this one cannot write. Nobody gets them: some tools want a cache to be their own.
func (r *Runtime) share(ctx context.Context, dirs []string, img found) error {
	user := img.user
	uid, _, numeric := parseUser(user)
	if numeric = numeric && !r.remapped.Load(); !numeric {
		user += "@" + img.id // a name is another user in another image
	}
	for _, dir := range dirs {
		user := user + changeTime(dir) // the directory may have been evicted and restored since
		last, known := r.users.Swap(dir, user)
		if numeric && uid == 0 || known && last == user {
			continue
		}
		err := inside(ctx, dir, func(in *os.Root, e fs.DirEntry) error {
			if numeric && owns(in, e, uid) {
				return nil // he may want it private, as keys
			}
			err := openOne(in, e)
			if errors.Is(err, fs.ErrPermission) {
				return nil // an agent that is not root cannot
			}
			return err
		})
		if err != nil {
			r.users.Delete(dir)
			return err
		}
	}
	return nil
}

func changeTime(dir string) string {
	var st syscall.Stat_t
	if err := syscall.Stat(dir, &st); err != nil {
		return ""
	}
	return " " + strconv.FormatInt(st.Ctim.Nano(), 10)
}

func owns(in *os.Root, e fs.DirEntry, uid int) bool {
	info, err := in.Lstat(e.Name())
	if err != nil {
		return false
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(st.Uid) == uid
}

// inside calls do with all that is below a folder. A cache may be in use by another step,
// which can put a link to anywhere on the host in the place of a folder or file at any
// moment: so each name is looked up in the open folder that it is in, which no link leaves.
func inside(ctx context.Context, dir string, do func(in *os.Root, e fs.DirEntry) error) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	return errors.Join(walk(ctx, root, do), root.Close())
}

func walk(ctx context.Context, in *os.Root, do func(in *os.Root, e fs.DirEntry) error) error {
	entries, err := fs.ReadDir(in.FS(), ".")
	for _, e := range entries {
		if err == nil && e.IsDir() {
			var sub *os.Root
			if sub, err = in.OpenRoot(e.Name()); err == nil {
				err = errors.Join(walk(ctx, sub, do), sub.Close())
			} else if errors.Is(err, fs.ErrPermission) {
				err = nil // private to another user, and the agent is not root
			}
		}
		if err == nil {
			err = do(in, e)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil && !same(in, e) {
			err = nil
		}
		if err != nil {
			return err
		}
	}
	return err
}

// same tells whether an entry is still what it was when its folder was read.
func same(in *os.Root, e fs.DirEntry) bool {
	info, err := in.Lstat(e.Name())
	return err == nil && info.Mode().Type() == e.Type()
}
