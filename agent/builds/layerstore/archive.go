package layerstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/moby/go-archive"
	"github.com/moby/sys/userns"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// checkParent returns an error unless the layer was created directly above parent.
func (s *store) checkParent(id, parent string) error {
	want, err := s.lowerAbove(parent)
	if err != nil {
		return err
	}
	lower, err := s.lower(id)
	if err != nil {
		return err
	}
	if lower != want {
		return errors.New("a private engine cannot squash layers; use a multi-stage build")
	}
	return nil
}

// export returns a layer's own files and whiteouts as a tar stream.
func (s *store) export(id, parent string) (io.ReadCloser, error) {
	err := s.checkParent(id, parent)
	if err != nil {
		return nil, err
	}
	return archive.TarWithOptions(s.path(id, diffDir), &archive.TarOptions{WhiteoutFormat: archive.OverlayWhiteoutFormat})
}

// unpack fills a new layer from a tar stream. It removes the layer on failure, because dockerd
// repeats a broken request with the rest of the stream.
func (s *store) unpack(id, parent string, stream io.Reader) error {
	err := s.checkParent(id, parent)
	if err != nil {
		return err
	}
	err = unpackInto(s.path(id, diffDir), stream)
	if err != nil {
		return errors.Join(withRemedy(err), s.remove(id))
	}
	return nil
}

func unpackInto(dir string, stream io.Reader) error {
	// The chroot has no /proc. RunningInUserNS caches its result, and WithProcSelfFD opens what chmod needs.
	options := &archive.TarOptions{WhiteoutFormat: archive.OverlayWhiteoutFormat, InUserNS: userns.RunningInUserNS()}
	options, release, err := archive.WithProcSelfFD(options)
	if err != nil {
		return err
	}
	defer release()
	return inDirectory(dir, func() error {
		err := unix.Chroot(".") // the layer's symbolic links must not lead out of it
		if err != nil {
			return err
		}
		return archive.Unpack(stream, "/", options)
	})
}

// withRemedy replaces the archive package's advice on unmapped IDs, which does not apply to private engines.
func withRemedy(err error) error {
	cause, _, found := strings.Cut(err.Error(), " (try increasing the number of subordinate IDs")
	if !found {
		return err
	}
	return fmt.Errorf("%s: lchown: %w; a private engine has user and group IDs up to 65535, so rebuild the image with lower ones", cause, unix.EINVAL)
}

// size returns the bytes of a layer's own files.
func (s *store) size(id string) (total int64, err error) {
	counted := map[uint64]bool{} // by inode, for hard links
	err = filepath.Walk(s.path(id, diffDir), func(_ string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // a running container has deleted it
		}
		if err != nil || info.IsDir() {
			return err
		}
		inode := info.Sys().(*syscall.Stat_t).Ino
		if !counted[inode] {
			total += info.Size()
		}
		counted[inode] = true
		return nil
	})
	return total, err
}

// changes is the list that `docker diff` prints. No image depends on it.
func (s *store) changes(id, parent string) (list []archive.Change, err error) {
	dir, err := s.acquire(id)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.release(id)) }()
	if parent == "" {
		return archive.ChangesDirs(dir, "")
	}
	parentDir, err := s.acquire(parent)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.release(parent)) }()
	return archive.ChangesDirs(dir, parentDir)
}

// inDirectory runs f on a thread that has its own working and root directory.
func inDirectory(dir string, f func() error) error {
	var g errgroup.Group
	g.Go(func() error {
		runtime.LockOSThread() // never unlocked, so that the thread ends with this goroutine
		err := unix.Unshare(unix.CLONE_FS)
		if err != nil {
			return err
		}
		err = unix.Chdir(dir)
		if err != nil {
			return err
		}
		return f()
	})
	return g.Wait()
}
