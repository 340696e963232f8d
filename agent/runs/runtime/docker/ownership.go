package docker

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// overflowID is the owner that a user namespace shows for a user that it does not map.
const overflowID = 65534

// giveDirs lets the image's user write the directories of Spec.Writable, and the mount points that they need.
// The user also owns the workspace under an agent without root, because git and other tools refuse another user's files.
// If owners is not nil, the caller completes that with extractOwners.
func (r *Runtime) giveDirs(ctx context.Context, s runtime.Spec, user string) (owners []byte, err error) {
	dirs := append(createWritableMountPoints(s.Writable, s.Mounts), s.Writable...)
	remapped := r.remapped.Load()
	uid, gid, numeric := parseUser(user)
	needsHelper := os.Geteuid() != 0 && s.Workspace != "" && numeric && !remapped && r.initPath() != ""
	switch {
	case s.NewOwner == nil:
	case remapped:
		s.NewOwner(overflowID, overflowID)
	case needsHelper || (numeric && uid != 0 && os.Geteuid() == 0):
		s.NewOwner(uid, gid)
	}
	if needsHelper {
		if len(s.Replaced) > 0 { // the container is prepared for copies anyway
			owners = ownerArchive(s.Workspace, uid, gid)
		}
		if owners == nil {
			err = r.chownAsRoot(ctx, s.Workspace, uid, gid)
		}
		if err != nil {
			return nil, err
		}
		dirs = slices.DeleteFunc(dirs, func(dir string) bool { return isWithin(dir, s.Workspace) })
	}
	return owners, makeWritable(ctx, dirs, user, remapped)
}

// makeWritable makes directories writable for the image's user. A root agent changes their owner to
// a numeric user. Otherwise they become world-writable: an unresolved name or a remapped user has
// no known ID on the host.
func makeWritable(ctx context.Context, dirs []string, user string, remapped bool) error {
	uid, gid, numeric := parseUser(user)
	numeric = numeric && !remapped
	if numeric && uid == 0 {
		return nil
	}
	for _, dir := range dirs {
		var err error
		if numeric && os.Geteuid() == 0 {
			err = chownTree(ctx, dir, uid, gid)
		} else {
			err = makeTreeWorldWritable(ctx, dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// createWritableMountPoints creates missing mount points below dirs, and returns the topmost new
// directories. The engine would create them owned by root. Failures are left for the engine to
// report.
func createWritableMountPoints(dirs []string, mounts []runtime.Mount) (created []string) {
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
				created = append(created, filepath.Join(dir, top))
			}
		}
		_ = root.Close()
	}
	return created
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

// chownTree recursively changes the owner of dir. It skips a directory that the user already owns,
// because a cache may be large.
func chownTree(ctx context.Context, dir string, uid, gid int) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) == uid {
		return nil
	}
	err = walkConfined(ctx, dir, func(in *os.Root, e fs.DirEntry) error {
		if owns(in, e, uid) { // a new change time would make a commit read the file again
			return nil
		}
		return in.Lchown(e.Name(), uid, gid)
	})
	if err != nil {
		return err
	}
	return os.Lchown(dir, uid, gid) // last, so that an interrupted walk is repeated
}

func makeTreeWorldWritable(ctx context.Context, dir string) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if info.Mode().Perm() == 0o777 {
		return nil
	}
	if err := walkConfined(ctx, dir, makeWorldWritable); err != nil {
		return err
	}
	return os.Chmod(dir, 0o777)
}

func makeWorldWritable(in *os.Root, e fs.DirEntry) error {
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

// shareDirs makes the contents of world-writable directories writable for the image's user, because
// steps of other users may have left files there. It changes no owners: some tools require that
// they own their cache.
func (r *Runtime) shareDirs(ctx context.Context, dirs []string, img localImage) error {
	user := img.user
	uid, _, numeric := parseUser(user)
	if numeric = numeric && !r.remapped.Load(); !numeric {
		user += "@" + img.id // a name can have a different ID in each image
	}
	for _, dir := range dirs {
		user := user + changeTime(dir) // the directory may have been evicted and restored since
		last, known := r.lastUsers.Swap(dir, user)
		if numeric && uid == 0 || known && last == user {
			continue
		}
		err := walkConfined(ctx, dir, func(in *os.Root, e fs.DirEntry) error {
			if numeric && owns(in, e, uid) {
				return nil // the user may need it private, for example a key
			}
			err := makeWorldWritable(in, e)
			if errors.Is(err, fs.ErrPermission) {
				return nil // a non-root agent cannot change other users' files
			}
			return err
		})
		if err != nil {
			r.lastUsers.Delete(dir)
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

// walkConfined calls do for every entry below dir. Another step that uses the same cache can
// replace any entry with a symlink to the host at any time. Each name is therefore resolved in an
// os.Root of its parent, which symlinks cannot escape.
func walkConfined(ctx context.Context, dir string, do func(in *os.Root, e fs.DirEntry) error) error {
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
		if err != nil && !sameType(in, e) {
			err = nil
		}
		if err != nil {
			return err
		}
	}
	return err
}

// sameType reports whether an entry still exists with the file type that it was listed with.
func sameType(in *os.Root, e fs.DirEntry) bool {
	info, err := in.Lstat(e.Name())
	return err == nil && info.Mode().Type() == e.Type()
}
