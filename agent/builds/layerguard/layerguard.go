// Package layerguard keeps the containerd image store from leaving overwritten files out of a layer.
//
// That store exports a snapshot by comparing it with its parent, and takes two files for equal if their sizes and
// times are. It compares their contents only if both times are whole seconds. The kernel gives one time to all files
// that are written within a clock tick, so `mv new old` or a second COPY can be lost. The guard relays the
// connections from dockerd to containerd, and removes the fraction of such a file's time before the comparison.
// Layers do not record that fraction. The guard runs inside the engine, with no more privileges than dockerd.
package layerguard

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// revealOverwrites changes the times of the files that the comparison would miss. It takes the options of a snapshot's mount.
func revealOverwrites(options []string) error {
	var upper string
	var lowers []string
	for _, option := range options {
		name, value, _ := strings.Cut(option, "=")
		switch name {
		case "upperdir":
			upper = value
		case "lowerdir":
			lowers = strings.Split(value, ":")
		}
	}
	if upper == "" {
		return nil // the snapshot has no parent, or is committed
	}
	return filepath.WalkDir(upper, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && (entry.Type().IsRegular() || entry.Type() == fs.ModeSymlink) {
			err = reveal(path, strings.TrimPrefix(path, upper), lowers)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // `docker commit --pause=false` leaves the container running
		}
		return err
	})
}

// reveal compares the file at path with the topmost one of its name in lowers.
func reveal(path, name string, lowers []string) error {
	info, err := os.Lstat(path)
	if err != nil || info.ModTime().Nanosecond() == 0 {
		return err
	}
	for _, lower := range lowers {
		old, err := os.Lstat(lower + name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP) {
			return nil // the layer has deleted or replaced a parent directory
		}
		if err != nil {
			return err
		}
		looksEqual := old.Mode() == info.Mode() && old.Size() == info.Size() && old.ModTime().Equal(info.ModTime())
		if !looksEqual {
			return nil
		}
		return truncateTimeIfChanged(path, lower+name, info)
	}
	return nil
}

// truncateTimeIfChanged leaves a file alone that the overlay has only copied, so that it stays out of the layer.
func truncateTimeIfChanged(path, oldPath string, info fs.FileInfo) error {
	current, currentErr := contentOf(path, info.Mode())
	old, oldErr := contentOf(oldPath, info.Mode())
	err := errors.Join(currentErr, oldErr)
	if err != nil || bytes.Equal(current, old) {
		return err
	}
	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, {Sec: info.ModTime().Unix()}}
	return unix.UtimesNanoAt(unix.AT_FDCWD, path, times, unix.AT_SYMLINK_NOFOLLOW)
}

// contentOf returns the target of a symbolic link, or the digest of a regular file.
func contentOf(path string, mode fs.FileMode) ([]byte, error) {
	if !mode.IsRegular() {
		target, err := os.Readlink(path)
		return []byte(target), err
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	digest := sha256.New()
	_, err = io.Copy(digest, file)
	return digest.Sum(nil), err
}
