package toolstore

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

const (
	labelFile  = "label.json"
	entriesDir = "entries"
	// useResolution is how exactly the modification time of a record says when it was last used.
	useResolution = time.Hour
	recordSize    = contentSize + packRefSize + crc32.Size
)

// label describes a scope's directory for listings. Its field names are the stored format.
type label struct {
	Tenant             ci.TenantID
	Tool, Trust, Owner string
	Generation         int64
	Repo               caches.Repo `json:",omitzero"`
}

// record is what the host knows about an entry.
type record struct {
	content
	pack packRef // zero until the entry is in the bucket
}

// scope is an open scope. Its directory has a record KEY and a file KEY.DIGEST for each entry.
type scope struct {
	ci.ToolCacheScope
	id      scopeID
	entries string
	lock    *os.File // shared; it prevents eviction

	encoders, decoders sync.Pool
}

func openScope(root string, s ci.ToolCacheScope, l label) (*scope, error) {
	sum := sha256.Sum256(s.PublicKey)
	opened := &scope{ToolCacheScope: s, id: scopeID(sum[:])}
	opened.encoders.New = newEncoder
	opened.decoders.New = newDecoder
	dir := filepath.Join(root, opened.id.String())
	opened.entries = filepath.Join(dir, entriesDir)
	err := os.MkdirAll(opened.entries, 0o700)
	if err != nil {
		return nil, err
	}
	opened.lock, err = lockDir(dir, unix.LOCK_SH)
	if err != nil {
		return nil, err
	}
	l.Trust = s.Trust
	l.Generation = s.Generation
	data, _ := json.Marshal(l) // plain data
	err = atomicfile.WriteUnsynced(filepath.Join(dir, labelFile), data, 0o600)
	if err != nil {
		return nil, errors.Join(err, opened.lock.Close())
	}
	return opened, nil
}

func lockDir(dir string, how int) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(f.Fd()), how)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (s *scope) recordPath(key Key) string { return s.entries + "/" + hex.EncodeToString(key[:]) }

func (s *scope) contentPath(key Key, c content) string {
	return s.recordPath(key) + "." + hex.EncodeToString(c.digest[:])
}

// readRecord also returns the time of the last use. It avoids os.File, which doubles the system calls of a hit.
func readRecord(path string) (r record, used time.Time, ok bool) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return r, used, false
	}
	defer unix.Close(fd)
	var b [recordSize]byte
	var stat unix.Stat_t
	n, _ := unix.Read(fd, b[:]) // -1 on an error
	err = unix.Fstat(fd, &stat)
	body := b[:recordSize-crc32.Size]
	if err != nil || n != recordSize || crc32.ChecksumIEEE(body) != byteOrder.Uint32(b[len(body):]) {
		return r, used, false
	}
	return record{decodeContent(body), packRef(body[contentSize:])}, time.Unix(stat.Mtim.Unix()), true
}

// writeRecord overwrites in place. The checksum turns a torn record into a miss.
func (s *scope) writeRecord(key Key, r record) error {
	b := append(r.appendTo(make([]byte, 0, recordSize)), r.pack[:]...)
	b = byteOrder.AppendUint32(b, crc32.ChecksumIEEE(b))
	fd, err := unix.Open(s.recordPath(key), unix.O_WRONLY|unix.O_CREAT|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	_, err = unix.Write(fd, b)
	return errors.Join(err, unix.Close(fd))
}

// find returns the record of an entry whose content is intact, and marks it as used.
func (s *scope) find(key Key) (record, bool) {
	path := s.recordPath(key)
	r, used, ok := readRecord(path)
	if !ok || !s.intact(key, r.content) {
		return r, false
	}
	if time.Since(used) > useResolution {
		_ = os.Chtimes(path, time.Time{}, time.Now()) // otherwise it is trimmed sooner
	}
	return r, true
}

// verifiedStamp is the modification time of content that has been hashed since the host booted. A write
// changes a file's time, and a power loss the stamp, so files need neither fsync nor a hash for each hit.
var verifiedStamp = sync.OnceValue(func() time.Time {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		boot = []byte(time.Now().String())
	}
	return time.Unix(int64(crc32.ChecksumIEEE(boot)>>2), 0)
})

func (s *scope) intact(key Key, c content) bool {
	if c.size == 0 {
		return true
	}
	path := s.contentPath(key, c)
	info, err := os.Lstat(path)
	if err != nil || info.Size() != c.size {
		return false
	}
	if info.ModTime().Equal(verifiedStamp()) {
		return true
	}
	err = s.copyContent(io.Discard, key, c)
	if err == nil {
		err = os.Chtimes(path, time.Time{}, verifiedStamp())
	}
	return err == nil
}

// copyContent writes an entry's content to w, and fails if it differs from c.
func (s *scope) copyContent(w io.Writer, key Key, c content) error {
	f, err := os.Open(s.contentPath(key, c))
	if err != nil {
		return err
	}
	defer f.Close()
	got, err := copyHashed(w, f, c.size)
	if err == nil && got.digest != c.digest {
		return errDamaged
	}
	return err
}

var buffers = sync.Pool{New: func() any { return new([128 << 10]byte) }}

// copyHashed copies r, or one byte more than limit.
func copyHashed(w io.Writer, r io.Reader, limit int64) (content, error) {
	buffer := buffers.Get().(*[128 << 10]byte)
	defer buffers.Put(buffer)
	hash := sha256.New()
	size, err := io.CopyBuffer(io.MultiWriter(w, hash), io.LimitReader(r, limit+1), buffer[:])
	return content{digest: Digest(hash.Sum(nil)), size: size}, err
}

// writeContent copies r into a file that no step has ever had, and keeps it if accept returns nil.
// It does not read r if limit is 0.
func (s *scope) writeContent(key Key, r io.Reader, limit int64, accept func(content) error) (content, error) {
	if limit == 0 {
		empty := content{digest: sha256.Sum256(nil)}
		return empty, accept(empty)
	}
	f, err := os.CreateTemp(s.entries, "tmp")
	if err != nil {
		return content{}, err
	}
	c, err := copyHashed(f, r, limit)
	err = errors.Join(err, f.Chmod(0o444), f.Close())
	if err == nil {
		err = accept(c)
	}
	if err == nil {
		err = os.Chtimes(f.Name(), time.Time{}, verifiedStamp())
	}
	if err == nil {
		err = unix.Rename(f.Name(), s.contentPath(key, c))
	}
	if err != nil {
		_ = os.Remove(f.Name())
	}
	return c, err
}

// scratch returns a file that is deleted when it is closed.
func (s *scope) scratch() (*os.File, error) {
	f, err := os.CreateTemp(s.entries, "tmp")
	if err != nil {
		return nil, err
	}
	_ = os.Remove(f.Name()) // otherwise it is trimmed
	return f, nil
}
