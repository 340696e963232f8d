package stepinit

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sys/unix"
)

// sound tells whether a record may begin so.
func sound(head []byte) bool {
	return head[0] == magic && head[1] <= flagStderr|flagPartial|flagNote && binary.LittleEndian.Uint16(head[2:]) <= MaxRecord
}

// damaged goes on at what looks like the next record, and gives a note for what is
// between. A step can write its own log: it may have cut it, or filled it with
// anything, of any length.
func (r *Reader) damaged() (Entry, error) {
	from := r.At()
	for r.pos++; r.At()-from < keepLog; r.pos++ {
		missed, err := r.need(headSize)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return Entry{}, err
		}
		if missed > 0 || sound(r.buf[r.pos:]) {
			break
		}
		if next := bytes.IndexByte(r.buf[r.pos+1:], magic); next >= 0 {
			r.pos += next
			continue
		}
		if err := r.overHole(); err != nil {
			return Entry{}, err
		}
	}
	text := fmt.Sprintf("slipway: %d bytes of the step's log file are corrupt, because another process wrote to it; output may be missing here", r.At()-from)
	return Entry{Time: time.Now(), Stderr: true, Note: true, Data: []byte(text), End: r.At()}, nil
}

// overHole leaves the buffer behind, and the hole that may follow it.
func (r *Reader) overHole() error {
	end := r.off + int64(len(r.buf))
	data, err := unix.Seek(int(r.f.Fd()), end, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) { // only a hole, or nothing, up to the end
		data, err = unix.Seek(int(r.f.Fd()), 0, unix.SEEK_END)
	}
	if err != nil {
		return fmt.Errorf("cannot read the log: %w", err)
	}
	r.off, r.buf, r.pos = max(end, data), r.buf[:0], -1 // of which the loop makes 0
	return nil
}
