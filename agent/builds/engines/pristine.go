package engines

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// rootListing describes the files of a root by their paths in the engine. The root is read at
// its source on the host, where nothing is mounted in it.
type rootListing map[string]fileState

type fileState struct {
	mode     fs.FileMode
	uid, gid uint32
	size     int64
	changed  syscall.Timespec
}

// walkRoot visits every file below dir. It omits the size and time of a directory, which mount points change.
func walkRoot(dir string, visit func(name string, s fileState) error) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = d.Info()
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // a temporary file of dockerd
		}
		if err != nil {
			return err
		}
		stat := info.Sys().(*syscall.Stat_t)
		s := fileState{mode: info.Mode(), uid: stat.Uid, gid: stat.Gid}
		if !d.IsDir() {
			s.size, s.changed = stat.Size, stat.Ctim
		}
		return visit(strings.TrimPrefix(path, dir), s)
	})
}

func listRoot(dir string) (rootListing, error) {
	l := rootListing{}
	err := walkRoot(dir, func(name string, s fileState) error {
		l[name] = s
		return nil
	})
	return l, err
}

// verify removes the empty directories that led to former mount points, and then returns an error
// if the root differs from the listing.
func (l rootListing) verify(dir string, points []string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, point := range points {
		for name := point; filepath.Dir(name) != name; name = filepath.Dir(name) {
			if _, listed := l[name]; !listed {
				_ = root.Remove("." + name) // the walk reports a directory that stays
			}
		}
	}
	found := 0
	err = walkRoot(dir, func(name string, s fileState) error {
		if was, listed := l[name]; !listed || was != s {
			return fmt.Errorf("a step has changed %q in the engine's root", name)
		}
		found++
		return nil
	})
	if err == nil && found < len(l) {
		return errors.New("a step has deleted files in the engine's root")
	}
	return err
}
