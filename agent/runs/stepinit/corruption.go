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

// validHeader reports whether head is a plausible record header.
func validHeader(head []byte) bool {
	return head[0] == magic && head[1] <= flagStderr|flagPartial|flagNote && binary.LittleEndian.Uint16(head[2:]) <= MaxRecord
}

// skipCorrupt advances to the next plausible header, and returns a note about the skipped bytes. A
// step can write to its own log file, and so may have truncated it or filled it with any amount of
// garbage.
func (r *Reader) skipCorrupt() (Entry, error) {
	from := r.At()
	for r.pos++; r.At()-from < maxLogSize; r.pos++ {
		missed, err := r.fill(headerSize)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return Entry{}, err
		}
		if missed > 0 || validHeader(r.buf[r.pos:]) {
			break
		}
		if next := bytes.IndexByte(r.buf[r.pos+1:], magic); next >= 0 {
			r.pos += next
			continue
		}
		if err := r.skipHole(); err != nil {
			return Entry{}, err
		}
	}
	text := fmt.Sprintf("slipway: %d bytes of the step's log file are corrupt, because another process wrote to it; output may be missing here", r.At()-from)
	return Entry{Time: time.Now(), Stderr: true, Note: true, Data: []byte(text), End: r.At()}, nil
}

// skipHole skips the rest of the buffer and any hole in the file after it.
func (r *Reader) skipHole() error {
	end := r.off + int64(len(r.buf))
	data, err := unix.Seek(int(r.f.Fd()), end, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) { // no data follows
		data, err = unix.Seek(int(r.f.Fd()), 0, unix.SEEK_END)
	}
	if err != nil {
		return fmt.Errorf("cannot read the log: %w", err)
	}
	r.off, r.buf, r.pos = max(end, data), r.buf[:0], -1 // the caller's loop increments pos to 0
	return nil
}
