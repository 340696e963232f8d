package cache

import (
	"archive/tar"
	"crypto/hmac"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"
)

// unpacker creates the entries of a tar stream. It creates each by its base name in a directory that it has
// created itself, so no name or link leads out of the volume, and no path is resolved twice.
type unpacker struct {
	root   *os.Root
	now    time.Time
	buffer []byte
	// open are the directories above the current entry, from the volume down. Each gets its mode once it is
	// complete, because it may be read-only, as in Go's module cache.
	open []openDir
}

type openDir struct {
	fd     int
	prefix string // of the names in it
	header *tar.Header
}

const openDirFlags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC

// unpack extracts an archive into an empty directory and returns the size of its files. The
// signature comes last, so the caller must discard the directory after an error.
func unpack(r io.Reader, dir string, mac hash.Hash, limit int64) (int64, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return 0, err
	}
	defer root.Close()
	zip, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(4), zstd.WithDecoderLowmem(false), zstd.WithDecoderMaxWindow(zstdWindow))
	if err != nil {
		return 0, err
	}
	defer zip.Close()
	top, err := unix.Open(dir, openDirFlags, 0)
	if err != nil {
		return 0, err
	}
	u := &unpacker{root: root, now: time.Now(), buffer: make([]byte, copyBuffer), open: []openDir{{fd: top}}}
	defer u.close()
	signed := newSigner(mac)
	return u.extract(tar.NewReader(io.TeeReader(zip, signed)), signed, budget{limit: limit})
}

func (u *unpacker) close() {
	for _, dir := range u.open {
		_ = unix.Close(dir.fd)
	}
}

func (u *unpacker) extract(in *tar.Reader, signed *signer, left budget) (int64, error) {
	for {
		h, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return 0, errors.New("the archive has no signature")
		case err != nil:
			return 0, err
		case h.Name == signatureName:
			want := signed.sum()
			got := make([]byte, len(want))
			_, err = io.ReadFull(in, got)
			if err != nil || !hmac.Equal(got, want) {
				return 0, errors.New("the archive's signature is invalid")
			}
			return left.bytes, u.closeOutside("")
		}
		err = left.take(h.Size)
		if err != nil {
			return 0, err
		}
		err = u.add(h, in)
		if err != nil {
			return 0, fmt.Errorf("%q: %w", h.Name, err)
		}
	}
}

func (u *unpacker) parent() openDir { return u.open[len(u.open)-1] }

func (u *unpacker) add(h *tar.Header, content io.Reader) error {
	name, inData := strings.CutPrefix(h.Name, dataPrefix)
	err := u.closeOutside(name)
	if err != nil {
		return err
	}
	prefix, base := path.Split(name)
	if !inData || prefix != u.parent().prefix || !filepath.IsLocal(base) {
		return errors.New("the path is outside the cache")
	}
	switch h.Typeflag {
	case tar.TypeDir:
		return u.addDir(h, base)
	case tar.TypeSymlink:
		return unix.Symlinkat(h.Linkname, u.parent().fd, base)
	case tar.TypeLink:
		return u.root.Link(strings.TrimPrefix(h.Linkname, dataPrefix), name)
	case tar.TypeReg:
		return u.addFile(h, base, content)
	}
	return fmt.Errorf("entries of type %q are not supported", h.Typeflag)
}

func (u *unpacker) addDir(h *tar.Header, base string) error {
	parent := u.parent()
	err := unix.Mkdirat(parent.fd, base, 0o700)
	if err != nil {
		return err
	}
	fd, err := unix.Openat(parent.fd, base, openDirFlags, 0)
	if err != nil {
		return err
	}
	u.open = append(u.open, openDir{fd: fd, prefix: parent.prefix + base + "/", header: h})
	return nil
}

func (u *unpacker) addFile(h *tar.Header, base string, content io.Reader) error {
	fd, err := unix.Openat(u.parent().fd, base, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, modeOf(h))
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), base)
	// The wrapper hides ReadFrom, which would allocate a buffer for each file.
	_, err = io.CopyBuffer(struct{ io.Writer }{f}, content, u.buffer)
	return errors.Join(err, u.finish(fd, h), f.Close())
}

// closeOutside finishes the open directories that do not contain name.
func (u *unpacker) closeOutside(name string) error {
	for !strings.HasPrefix(name, u.parent().prefix) {
		dir := u.parent()
		u.open = u.open[:len(u.open)-1]
		err := errors.Join(u.finish(dir.fd, dir.header), unix.Close(dir.fd))
		if err != nil {
			return err
		}
	}
	return nil
}

// finish sets the owner, time and mode of an entry of the current directory. A time from a host whose clock
// is ahead would make stale output look newer than the workspace.
func (u *unpacker) finish(fd int, h *tar.Header) error {
	// Most entries are created with the right owner and mode, and a change is journaled.
	var created unix.Stat_t
	err := unix.Fstat(fd, &created)
	if err != nil {
		return err
	}
	if int(created.Uid) != h.Uid || int(created.Gid) != h.Gid {
		_ = unix.Fchown(fd, h.Uid, h.Gid) // only root may; otherwise the runtime opens the files for the step's user
	}
	modified := h.ModTime
	if modified.After(u.now) {
		modified = u.now
	}
	times := []unix.Timespec{unix.NsecToTimespec(u.now.UnixNano()), unix.NsecToTimespec(modified.UnixNano())}
	err = unix.UtimesNanoAt(u.parent().fd, path.Base(h.Name), times, unix.AT_SYMLINK_NOFOLLOW)
	if err != nil || int64(created.Mode&0o7777) == int64(modeOf(h)) {
		return err
	}
	return unix.Fchmod(fd, modeOf(h))
}

func modeOf(h *tar.Header) uint32 { return uint32(h.Mode & 0o777) }
