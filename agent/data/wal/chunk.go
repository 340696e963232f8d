// Package wal archives PostgreSQL's write-ahead log in chunks, and puts it back beside a base backup.
//
// A chunk is a range of bytes that the server has flushed, so it need not wait for a segment to fill.
// A replication slot keeps the WAL on the server until the cluster has recorded its upload.
package wal

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/slipway-ci/slipway/shared/service"
)

// maxChunk leaves room for the overhead of incompressible data in one part of a backup.
const maxChunk = service.BackupPartSize - 1<<20

// header precedes the bytes of a chunk, big-endian. It is a stored format. Times are Unix microseconds.
type header struct {
	Version uint32
	Start   uint64
	// After is a time at which none of the bytes had been flushed.
	After int64
	// Until is a time up to which this chunk and those before it have all flushed WAL.
	Until int64
}

const (
	chunkVersion = 1
	// settingsVersion marks a chunk with a tar archive of configuration files instead of WAL.
	settingsVersion = 2
	headerSize      = 28
)

func decode(chunk []byte) (h header, data []byte, err error) {
	n, err := binary.Decode(chunk, binary.BigEndian, &h)
	if err != nil || (h.Version != chunkVersion && h.Version != settingsVersion) {
		return h, nil, errors.New("a chunk of WAL has an unknown format")
	}
	return h, chunk[n:], nil
}

// locate returns the file of a position below the data directory, and the offset in it.
func locate(a *service.WALArchive, position uint64) (file string, offset uint64) {
	return fmt.Sprintf("pg_wal/%08X%08X%08X", a.Timeline, position>>32, uint64(uint32(position))/a.SegmentSize), position % a.SegmentSize
}

// FormatLSN returns a position as PostgreSQL writes it.
func FormatLSN(position uint64) string { return fmt.Sprintf("%X/%X", position>>32, uint32(position)) }
