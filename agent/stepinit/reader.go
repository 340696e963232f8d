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
	Partial bool // the line goes on in the next entry of the stream
	Note    bool // output is missing here, and Data say so
	Data    []byte
	End     int64 // offset just behind the record
}

// Reader reads a spool that may still grow, and whose oldest part may go.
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
	f, err := openPlain(LogPath(dir), os.O_RDONLY)
	if err != nil {
		return nil, nil, err
	}
	return &Reader{f: f, dir: dir, off: off, buf: make([]byte, 0, leastRead)}, f, nil
}

// A reader takes leastRead bytes at once, and mostRead of a log that has as much: most
// steps print little.
const (
	leastRead = headSize + MaxRecord
	mostRead  = 128 << 10
)

// Next returns the next record, or io.EOF while it is not there as a whole. Its
// data are valid until a call before which More said no. Where a part of the log was
// cut off unread, or is damaged, a note takes its place.
func (r *Reader) Next() (Entry, error) {
	missed, err := r.need(headSize)
	if missed > 0 {
		return r.missing(missed), nil
	}
	if err != nil {
		return Entry{}, err
	}
	head := r.buf[r.pos:]
	if !sound(head) {
		return r.damaged()
	}
	size := headSize + int(binary.LittleEndian.Uint16(head[2:]))
	missed, err = r.need(size)
	if missed > 0 {
		return r.missing(missed), nil
	}
	if err != nil {
		return Entry{}, err
	}
	rec := r.buf[r.pos : r.pos+size]
	r.pos += size
	return Entry{
		Time:   time.Unix(0, int64(binary.LittleEndian.Uint64(rec[4:]))),
		Stderr: rec[1]&flagStderr != 0, Partial: rec[1]&flagPartial != 0, Note: rec[1]&flagNote != 0,
		Data: rec[headSize:], End: r.off + int64(r.pos),
	}, nil
}

// More tells whether the next record is in memory already.
func (r *Reader) More() bool {
	rest := r.buf[r.pos:]
	return len(rest) >= headSize && sound(rest) && len(rest) >= headSize+int(binary.LittleEndian.Uint16(rest[2:]))
}

// missing is the note that stands for what was cut off.
func (r *Reader) missing(n int64) Entry {
	text := fmt.Sprintf("slipway: about %d bytes of output are missing here: the step exceeded the log size limit", n)
	return Entry{Time: time.Now(), Stderr: true, Note: true, Data: []byte(text), End: r.off}
}

// GiveBack frees the disk of what lies before an offset, the End of an entry: it
// has been read and is kept elsewhere. A reader that begins there all the same is
// told what it misses.
func (r *Reader) GiveBack(before int64) error {
	f, err := reopen(int(r.f.Fd()), r.f.Name(), os.O_WRONLY)
	if err != nil {
		return err
	}
	err = giveUp(f, before, func() error { return writeJSON(r.dir, readFile, cut{before}) })
	return errors.Join(err, f.Close())
}

// Torn tells whether a part of a record stands at the end: its writer was killed.
func (r *Reader) Torn() bool { return r.torn }

// At is the offset of the next record.
func (r *Reader) At() int64 { return r.off + int64(r.pos) }

// need makes n bytes available behind what was handed out. It tells how many
// bytes went unread when the log was cut, and then stands behind them.
func (r *Reader) need(n int) (missed int64, err error) {
	if len(r.buf)-r.pos >= n {
		return 0, nil
	}
	r.off += int64(r.pos)
	to := r.buf
	if len(r.buf) == cap(r.buf) && cap(r.buf) < mostRead {
		to = make([]byte, mostRead)
	}
	r.buf = to[:copy(to, r.buf[r.pos:])]
	r.pos = 0
	for len(r.buf) < n && err == nil {
		var m int
		m, err = r.f.ReadAt(r.buf[len(r.buf):cap(r.buf)], r.off+int64(len(r.buf)))
		r.buf = r.buf[:len(r.buf)+m]
	}
	// The cut is told before the hole is made: what was read before it is sound.
	for _, name := range []string{cutFile, readFile} {
		var c cut
		// A word that a step has spoilt is none: what the cut took is then a hole.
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
	// Half a record may be taken back, and another written in its place.
	r.torn, r.buf = len(r.buf) > 0, r.buf[:0]
	return 0, err
}
