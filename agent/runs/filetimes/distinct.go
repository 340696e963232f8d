package filetimes

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// latest is the last result of Next, in Unix microseconds. All attempts share it, because they can share a Docker engine.
var latest struct {
	sync.Mutex
	micros int64
}

// maxLead is how far latest can be ahead of a clock that has not been set back.
const maxLead = 100 * time.Millisecond

// Next returns the current time, at least a microsecond after its last result. Use it for each file whose time the agent sets:
// BuildKit and rsync take files with one name, size and time for equal, and the kernel's own times change only every few milliseconds.
func Next() time.Time {
	latest.Lock()
	now := time.Now()
	micros := now.UnixMicro()
	if latest.micros >= micros && latest.micros-micros < maxLead.Microseconds() {
		micros = latest.micros + 1
	}
	latest.micros = micros
	latest.Unlock()
	next := time.UnixMicro(micros)
	time.Sleep(next.Sub(now))
	return next
}

// TouchOpen gives an open file the time Next.
func TouchOpen(f *os.File) error {
	at := unix.NsecToTimeval(Next().UnixNano())
	return unix.Futimes(int(f.Fd()), []unix.Timeval{at, at})
}

// Touch gives files and links in a directory the time Next, in order. No link leads it out of the directory.
func Touch(dir string, names []string) error {
	for _, name := range names {
		parent, err := os.OpenInRoot(dir, path.Dir(name))
		if err != nil {
			return err
		}
		err = touchAt(int(parent.Fd()), path.Base(name))
		_ = parent.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func touchAt(dir int, name string) error {
	at := unix.NsecToTimespec(Next().UnixNano())
	err := unix.UtimesNanoAt(dir, name, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW)
	if err != nil {
		return &fs.PathError{Op: "utimes", Path: name, Err: err}
	}
	return nil
}

// Renew gives everything but .git in a directory in which no step has run the time Next. It keeps the order
// of the times, so inputs stay later than sources. It returns the total size of the files.
func Renew(dir string) (size int64, _ error) {
	type file struct {
		path     string
		modified int64
	}
	var files []file
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && entry.Name() == ".git" {
			return fs.SkipDir
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		if info.Mode().IsRegular() {
			size += info.Size()
		}
		files = append(files, file{name, info.ModTime().UnixNano()})
		return nil
	})
	if err != nil {
		return 0, err
	}
	slices.SortStableFunc(files, func(a, b file) int { return cmp.Compare(a.modified, b.modified) })
	for _, f := range files {
		err = touchAt(unix.AT_FDCWD, f.path)
		if err != nil {
			return 0, err
		}
	}
	return size, nil
}
