// Package toolstore keeps the entries of tool caches on the host's disk and in the bucket. Every failure
// is a miss. See DESIGN.md.
package toolstore

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"strings"
	"time"
)

const (
	// DirName is the store's directory in the agent's data directory.
	DirName = "toolcache"
	// MaxEntry limits the size of an entry.
	MaxEntry = 1 << 30
	// maxWritten limits the bytes that an attempt writes for one tool.
	maxWritten = 10 << 30
	// maxUsed limits the entries that a session tracks, and thus its memory. Beyond it, a session only reads.
	maxUsed = 100_000
	// refreshAfter is the age at which an entry in use is uploaded again, because coordinators delete by age.
	refreshAfter = 24 * time.Hour
)

// ErrLimit is the error for an entry beyond the limits.
var ErrLimit = errors.New("an entry can have 1 GiB, and a step can write 100,000 entries or 10 GiB")

var errDamaged = errors.New("it is damaged or has a wrong signature")

// Key names an entry. Its bytes should be uniformly distributed.
type Key [sha256.Size]byte

// Digest is the SHA-256 of an entry's content.
type Digest = [sha256.Size]byte

// Entry is a hit.
type Entry struct {
	Digest  Digest
	Size    int64
	Written time.Time
	// Path is the file with the content, unless Size is 0. It may be evicted at any time, and must not be written.
	Path string

	found use
}

// Open returns the content.
func (e Entry) Open() (io.ReadCloser, error) {
	if e.Size == 0 {
		return io.NopCloser(strings.NewReader("")), nil
	}
	return os.Open(e.Path)
}

// content describes what an entry holds.
type content struct {
	digest  Digest
	size    int64
	written int64 // Unix nanoseconds
}

const contentSize = sha256.Size + 8 + 8

var byteOrder = binary.BigEndian

func (c content) appendTo(b []byte) []byte {
	b = append(b, c.digest[:]...)
	b = byteOrder.AppendUint64(b, uint64(c.size))
	return byteOrder.AppendUint64(b, uint64(c.written))
}

func decodeContent(b []byte) content {
	return content{digest: Digest(b), size: int64(byteOrder.Uint64(b[32:])), written: int64(byteOrder.Uint64(b[40:]))}
}

// scopeID names a scope's directories. It derives from the scope's public key.
type scopeID [12]byte

func (id scopeID) String() string { return hex.EncodeToString(id[:]) }
