package stepinit

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"
)

// Entry is one record of a spool.
type Entry struct {
	Time    time.Time
	Stderr  bool
	Partial bool // the line continues in the stream's next entry
	Note    bool // output is missing here, and Data explains why
	Data    []byte
	End     int64 // offset just after the record
}

// Reader reads a spool while it grows and its oldest part may be discarded.
type Reader struct {
	f    *os.File
	dir  string
	off  int64 // of buf[0] in the file
	buf  []byte
	pos  int // of the next record in buf
	torn bool
}

// OpenLog reads records from the offset off, which must be 0 or the End of an
// entry. It fails with os.ErrNotExist until the step has started.
func OpenLog(dir string, off int64) (*Reader, *os.File, error) {
	f, err := openRegular(LogPath(dir), os.O_RDONLY)
	if err != nil {
		return nil, nil, err
	}
	return &Reader{f: f, dir: dir, off: off, buf: make([]byte, 0, minReadSize)}, f, nil
}

// The read buffer starts small, because most steps print little, and grows once a read fills it.
const (
	minReadSize = headerSize + MaxRecord
	maxReadSize = 128 << 10
)

// Next returns the next record, or io.EOF if no complete one is available yet. Data stays valid
// until Next is called while More is false. A note replaces any part of the log that is corrupt or
// was discarded unread.
func (r *Reader) Next() (Entry, error) {
	missed, err := r.fill(headerSize)
	if missed > 0 {
		return r.gapNote(missed), nil
	}
	if err != nil {
		return Entry{}, err
	}
	head := r.buf[r.pos:]
	if !validHeader(head) {
		return r.skipCorrupt()
	}
	size := headerSize + int(binary.LittleEndian.Uint16(head[2:]))
	missed, err = r.fill(size)
	if missed > 0 {
		return r.gapNote(missed), nil
	}
	if err != nil {
		return Entry{}, err
	}
	rec := r.buf[r.pos : r.pos+size]
	r.pos += size
	return Entry{
		Time:   time.Unix(0, int64(binary.LittleEndian.Uint64(rec[4:]))),
		Stderr: rec[1]&flagStderr != 0, Partial: rec[1]&flagPartial != 0, Note: rec[1]&flagNote != 0,
		Data: rec[headerSize:], End: r.off + int64(r.pos),
	}, nil
}

// More reports whether the next record is already buffered.
func (r *Reader) More() bool {
	rest := r.buf[r.pos:]
	return len(rest) >= headerSize && validHeader(rest) && len(rest) >= headerSize+int(binary.LittleEndian.Uint16(rest[2:]))
}

// gapNote returns the entry that stands for n discarded bytes.
func (r *Reader) gapNote(n int64) Entry {
	text := fmt.Sprintf("slipway: about %d bytes of output are missing here: the step exceeded the log size limit", n)
	return Entry{Time: time.Now(), Stderr: true, Note: true, Data: []byte(text), End: r.off}
}

// GiveBack releases the disk space before an offset, which must be the End of an entry. Call it
// once that data is stored elsewhere. A later reader of that range gets a note about the gap.
func (r *Reader) GiveBack(before int64) error {
	f, err := reopen(int(r.f.Fd()), r.f.Name(), os.O_WRONLY)
	if err != nil {
		return err
	}
	err = discardBefore(f, before, func() error { return write(r.dir, readFile, cut{before}, 0o600) })
	return errors.Join(err, f.Close())
}

// Torn reports whether the log ends in an incomplete record. Once the writer has exited, that means
// it was killed.
func (r *Reader) Torn() bool { return r.torn }

// At is the offset of the next record.
func (r *Reader) At() int64 { return r.off + int64(r.pos) }

// fill buffers n unread bytes. If the data at the current offset was discarded, it skips to the
// log's new start and returns the number of bytes missed.
func (r *Reader) fill(n int) (missed int64, err error) {
	if len(r.buf)-r.pos >= n {
		return 0, nil
	}
	r.off += int64(r.pos)
	to := r.buf
	if len(r.buf) == cap(r.buf) && cap(r.buf) < maxReadSize {
		to = make([]byte, maxReadSize)
	}
	r.buf = to[:copy(to, r.buf[r.pos:])]
	r.pos = 0
	for len(r.buf) < n && err == nil {
		var m int
		m, err = r.f.ReadAt(r.buf[len(r.buf):cap(r.buf)], r.off+int64(len(r.buf)))
		r.buf = r.buf[:len(r.buf)+m]
	}
	// Check the markers after reading. They are written before the hole is punched, so data that
	// they do not cover is valid.
	for _, name := range []string{cutFile, readFile} {
		var c cut
		// Ignore a marker that the step has corrupted. skipCorrupt then skips the hole.
		if _, err := readJSON(r.dir, name, &c); err == nil && c.Start > r.off {
			missed += c.Start - r.off
			r.off, r.buf = c.Start, r.buf[:0]
		}
	}
	if missed > 0 {
		return missed, nil
	}
	r.torn = false
	if len(r.buf) >= n {
		return 0, nil
	}
	// Drop an incomplete record: the writer may truncate it and write another in its place.
	r.torn, r.buf = len(r.buf) > 0, r.buf[:0]
	return 0, err
}
