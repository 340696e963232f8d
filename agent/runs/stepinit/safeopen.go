package stepinit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// Size limits for files that are read into memory, so that a step cannot exhaust the agent's. A
// spec may be larger because it holds the step's environment.
const (
	maxJSONSize = 1 << 20
	maxSpecSize = 64 << 20
)

// openRegular opens path only if it is a regular file. A step may have replaced it with a symlink,
// FIFO or device, and opening those can block or have side effects.
func openRegular(path string, flags int) (*os.File, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	defer func() { _ = unix.Close(fd) }()
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil, fmt.Errorf("%s is not a regular file: it was replaced", path)
	}
	return reopen(fd, path, flags)
}

// reopen opens the file behind fd with new flags. path only names it, and may point elsewhere by now.
func reopen(fd int, path string, flags int) (*os.File, error) {
	again, err := unix.Open("/proc/self/fd/"+strconv.Itoa(fd), flags|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(again), path), nil
}

func readJSON(dir, name string, v any) (bool, error) { return readAtMost(dir, name, v, maxJSONSize) }

func readAtMost(dir, name string, v any, limit int64) (bool, error) {
	f, err := openRegular(filepath.Join(dir, name), os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("cannot read %s in %s: %w", name, dir, err)
	}
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err = errors.Join(err, f.Close()); err == nil && int64(len(b)) > limit {
		err = fmt.Errorf("it has more than %d bytes", limit)
	}
	if err == nil {
		err = json.Unmarshal(b, v)
	}
	if err != nil {
		return false, fmt.Errorf("cannot read %s in %s: %w", name, dir, err)
	}
	return true, nil
}
