package cgroup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const mountsOf = "/proc/self/mounts"

// Mounts gives the mount point of every hierarchy of this host: those of version 1
// by each of their controllers, or their name, and that of version 2 under the
// empty name.
func Mounts() (map[string]string, error) { return mounts(mountsOf) }

func mounts(file string) (map[string]string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		switch {
		case len(f) < 4:
		case f[2] == "cgroup2":
			out[""] = f[1]
		case f[2] == "cgroup":
			for _, opt := range strings.Split(f[3], ",") {
				switch opt {
				case "rw", "ro", "nosuid", "nodev", "noexec", "relatime", "xattr", "clone_children":
				default:
					out[opt] = f[1]
				}
			}
		}
	}
	return out, nil
}

// Remove deletes a group without processes, and the groups below it. The kernel needs a moment to see that
// it is empty; after two seconds that is an error. A group that is not there is none.
func Remove(ctx context.Context, dir string) error {
	for try := 0; ; try++ {
		err := rmdir(dir)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if !errors.Is(err, unix.EBUSY) || try == 200 {
			return fmt.Errorf("cannot remove the control group %s: %w", dir, err)
		}
		if !retry.Pause(ctx, 10*time.Millisecond) {
			return fmt.Errorf("cannot remove the control group %s: %w", dir, context.Cause(ctx))
		}
	}
}

// rmdir deletes a group, after those below it where there are any: engines leave some when
// a process is slow to go.
func rmdir(dir string) error {
	err := syscall.Rmdir(dir)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	entries, readErr := os.ReadDir(dir)
	if readErr != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() {
			_ = rmdir(filepath.Join(dir, e.Name())) // the next line tells
		}
	}
	return syscall.Rmdir(dir)
}
