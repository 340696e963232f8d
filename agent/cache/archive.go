package cache

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"
)

// An archive is a zstd-compressed tar stream. It lists the volume depth first below dataPrefix
// and ends with signatureName, an HMAC of the stream up to that entry's content.
const (
	dataPrefix    = "data/"
	signatureName = "signature"
	zstdWindow    = 8 << 20
	maxEntries    = 2_000_000
	copyBuffer    = 256 << 10
)

// visitor receives an entry of a volume: its open parent directory and its path in the volume.
type visitor func(parent *os.Root, name string, info fs.FileInfo) error

// walk visits the files, directories and symbolic links of a volume in name order. A step may
// be changing the volume, so walk skips entries that vanish and never resolves a path outside it.
func walk(ctx context.Context, dir string, visit visitor) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return walkIn(ctx, root, "", visit)
}

func walkIn(ctx context.Context, dir *os.Root, prefix string, visit visitor) error {
	list, err := dir.Open(".")
	if err != nil {
		return err
	}
	names, err := list.Readdirnames(-1)
	if err = errors.Join(err, list.Close()); err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		if err := walkEntry(ctx, dir, prefix, name, visit); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func walkEntry(ctx context.Context, dir *os.Root, prefix, name string, visit visitor) error {
	info, err := dir.Lstat(name)
	if err != nil || info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 {
		return err // sockets, pipes and devices are useless on another host
	}
	if err := visit(dir, prefix+name, info); err != nil || !info.IsDir() {
		return err
	}
	sub, err := dir.OpenRoot(name + "/.") // fails instead of blocking if it has become a pipe
	if err != nil {
		return err
	}
	defer sub.Close()
	return walkIn(ctx, sub, prefix+name+"/", visit)
}

// summary describes a volume without reading its files.
type summary struct {
	fingerprint string
	entries     int
	bytes       int64
}

// summarize ignores owners and the permissions of group and others, which the runtime adjusts
// for each step's user.
func summarize(ctx context.Context, dir string) (summary, error) {
	var s summary
	sum := sha256.New()
	err := walk(ctx, dir, func(parent *os.Root, name string, info fs.FileInfo) (err error) {
		s.entries++
		detail := ""
		switch {
		case info.Mode().IsRegular():
			s.bytes += info.Size()
			detail = fmt.Sprint(info.Size(), info.ModTime().UnixNano(), info.Mode()&0o100) + identityOf(parent, info)
		case !info.IsDir():
			detail, err = parent.Readlink(info.Name())
		}
		fmt.Fprintf(sum, "%s\x00%d\x00%s\x00", name, info.Mode().Type(), detail)
		return err
	})
	s.fingerprint = hex.EncodeToString(sum.Sum(nil))
	return s, err
}

// identityOf distinguishes a file from an earlier one with the same size and time. Reproducible archives give
// all versions of a file one time, in whole seconds. The change time would also count new owners and hard links.
func identityOf(parent *os.Root, info fs.FileInfo) string {
	if info.ModTime().Nanosecond() != 0 {
		return ""
	}
	f, err := parent.OpenFile(info.Name(), unix.O_PATH, 0)
	if err != nil {
		return ""
	}
	defer f.Close()
	var st unix.Statx_t
	err = unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_INO|unix.STATX_BTIME, &st)
	if err != nil {
		return ""
	}
	return fmt.Sprint(" ", st.Ino, st.Btime.Sec, st.Btime.Nsec)
}

// budget is the size and number of entries that an archive may still take.
type budget struct {
	limit, bytes int64
	entries      int
}

func (b *budget) take(bytes int64) error {
	if b.entries++; b.entries > maxEntries {
		return fmt.Errorf("it has more than %d files", maxEntries)
	}
	if bytes > b.limit-b.bytes {
		return fmt.Errorf("it is larger than %s", sizeText(b.limit))
	}
	b.bytes += bytes
	return nil
}

// packer writes the entries of a volume to a tar stream.
type packer struct {
	out    *tar.Writer
	budget budget
	buffer []byte
	linked map[uint64]string // by inode, the first name of each file with several hard links
}

// pack writes the archive of a volume, whose files may have at most limit bytes.
func pack(ctx context.Context, w io.Writer, dir string, mac hash.Hash, limit int64) error {
	zip, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(2), zstd.WithWindowSize(zstdWindow))
	if err != nil {
		return err
	}
	signed := newSigner(mac)
	p := packer{out: tar.NewWriter(io.MultiWriter(zip, signed)), budget: budget{limit: limit}, linked: map[uint64]string{}}
	p.buffer = make([]byte, copyBuffer)
	defer zip.Reset(io.Discard) // waits for its goroutines
	if err := walk(ctx, dir, p.add); err != nil {
		return err
	}
	if err := p.out.WriteHeader(&tar.Header{Name: signatureName, Mode: 0o600, Size: int64(mac.Size())}); err != nil {
		return err
	}
	if _, err := p.out.Write(signed.sum()); err != nil {
		return err
	}
	return errors.Join(p.out.Close(), zip.Close())
}

func (p *packer) add(parent *os.Root, name string, info fs.FileInfo) (err error) {
	h := &tar.Header{Name: dataPrefix + name, Typeflag: tar.TypeDir, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime(), Format: tar.FormatPAX}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		h.Uid, h.Gid = int(st.Uid), int(st.Gid)
	}
	switch {
	case info.Mode().IsRegular():
		return p.addFile(parent, info.Name(), h)
	case !info.IsDir():
		h.Typeflag = tar.TypeSymlink
		if h.Linkname, err = parent.Readlink(info.Name()); err != nil {
			return err
		}
	}
	return p.header(h)
}

func (p *packer) addFile(parent *os.Root, base string, h *tar.Header) error {
	f, err := parent.OpenFile(base, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Nlink > 1 {
		if first, ok := p.linked[st.Ino]; ok {
			h.Typeflag, h.Linkname = tar.TypeLink, first
			return p.header(h)
		}
		p.linked[st.Ino] = h.Name
	}
	h.Typeflag, h.Size, h.ModTime = tar.TypeReg, info.Size(), info.ModTime()
	if err := p.header(h); err != nil {
		return err
	}
	if _, err := io.CopyBuffer(p.out, io.LimitReader(f, h.Size), p.buffer); err != nil {
		return err
	}
	after, err := f.Stat()
	if err == nil && (after.Size() != info.Size() || !after.ModTime().Equal(info.ModTime())) {
		return fmt.Errorf("another step is writing %q", strings.TrimPrefix(h.Name, dataPrefix))
	}
	return err
}

func (p *packer) header(h *tar.Header) error {
	if err := p.budget.take(h.Size); err != nil {
		return err
	}
	return p.out.WriteHeader(h)
}

func sizeText(bytes int64) string {
	if bytes < 1<<20 {
		return fmt.Sprintf("%.1f KiB", float64(bytes)/(1<<10))
	}
	return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20))
}
