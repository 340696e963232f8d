// Package rmtree deletes folders in which somebody else's programs have worked.
package rmtree

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// RemoveAll deletes path and all that is in it, as os.RemoveAll does, but nothing of what
// is mounted there, as the host's /dev in a root file system: that is taken off first, and
// where it cannot be, path stays. Folders that cannot be written to are opened up.
func RemoveAll(path string) error {
	if err := detach(path); err != nil {
		return err
	}
	err := os.RemoveAll(path)
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	openUp(path)
	return os.RemoveAll(path)
}

// detach takes off all that is mounted at path and below it, what came last first.
func detach(path string) error {
	// The kernel names real places; what is gone has no mounts.
	parent, err := filepath.EvalSymlinks(filepath.Dir(path))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot list the mounts below %s: %w", path, err)
	}
	for refused := error(nil); ; {
		table, err := os.ReadFile("/proc/self/mountinfo")
		if err != nil {
			return fmt.Errorf("cannot list the mounts below %s: %w", path, err)
		}
		at := mounts(table, filepath.Join(parent, filepath.Base(path)))
		if len(at) == 0 {
			return nil
		}
		if refused != nil {
			return fmt.Errorf("cannot delete %s: something is mounted at %s, and cannot be unmounted: %w", path, at[0], refused)
		}
		for i := len(at) - 1; i >= 0; i-- {
			// One may go with another: the next look tells.
			refused = errors.Join(refused, unix.Unmount(at[i], unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW))
		}
	}
}

// mounts lists what a table in the form of /proc/PID/mountinfo has at path and below it; see
// proc_pid_mountinfo(5).
func mounts(table []byte, path string) (at []string) {
	if !bytes.Contains(table, []byte(filepath.Base(path))) && !strings.ContainsAny(path, " \t\n\\") {
		return nil // nearly always
	}
	for line := range bytes.Lines(table) {
		fields := bytes.Fields(line)
		if len(fields) < 5 {
			continue
		}
		if place := plain(string(fields[4])); place == path || strings.HasPrefix(place, path+"/") {
			at = append(at, place)
		}
	}
	return at
}

// plain undoes the octal escapes of blanks and backslashes.
func plain(place string) string {
	if !strings.Contains(place, `\`) {
		return place
	}
	var b strings.Builder
	for i := 0; i < len(place); i++ {
		if place[i] == '\\' && i+3 < len(place) {
			if code, err := strconv.ParseUint(place[i+1:i+4], 8, 8); err == nil {
				b.WriteByte(byte(code))
				i += 3
				continue
			}
		}
		b.WriteByte(place[i])
	}
	return b.String()
}

// openUp makes every folder one that its owner may empty.
func openUp(dir string) {
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = os.Chmod(path, 0o700)
		}
		return nil
	})
}
