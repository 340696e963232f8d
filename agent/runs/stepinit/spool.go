package stepinit

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"time"
)

// MaxRecord is the maximum size of a record's data. Longer lines are split.
const MaxRecord = 16 << 10

// The layout of a spool record, in little endian:
//
//	0   magic, 1 byte, to detect a wrong offset
//	1   flags, 1 byte: 1 stderr, 2 partial line, 4 note from the init
//	2   length of the data, 2 bytes
//	4   wall time in ns, 8 bytes
//	12  data
const (
	headerSize  = 12
	magic       = 0xA7
	flagStderr  = 1
	flagPartial = 2
	flagNote    = 4
)

// readSize is the size of one read from a pipe.
const readSize = 64 << 10

func appendRecord(to []byte, flags byte, at time.Time, data []byte) []byte {
	to = append(to, magic, flags)
	to = binary.LittleEndian.AppendUint16(to, uint16(len(data)))
	to = binary.LittleEndian.AppendUint64(to, uint64(at.UnixNano()))
	return append(to, data...)
}

// pump turns what it reads into records until r ends. Its memory does not
// depend on the length of a line.
func pump(r io.Reader, flags byte, s *spool) {
	buf := make([]byte, readSize)
	pending := 0 // bytes at the start of buf: a line that has not ended yet
	var out []byte
	live, _ := r.(*output)
	var due time.Time // when the pending bytes are logged as a partial record
	pause := minPartialWait
	for {
		if live != nil && live.rest == nil {
			live.setPartialDeadline(due)
		}
		n, err := r.Read(buf[pending:])
		now := time.Now()
		rest := buf[:pending+n]
		out = out[:0]
		lineEnded := false // a line has ended
		for {
			end := bytes.IndexByte(rest, '\n')
			if end < 0 && len(rest) < MaxRecord {
				break
			}
			if end < 0 || end > MaxRecord {
				out = appendRecord(out, flags|flagPartial, now, rest[:MaxRecord])
				rest = rest[MaxRecord:]
				continue
			}
			out = appendRecord(out, flags, now, rest[:end])
			rest, lineEnded = rest[end+1:], true
		}
		if err != nil && len(rest) > 0 {
			out, rest = appendRecord(out, flags|flagPartial, now, rest), nil
		}
		s.append(out)
		if err != nil && !errors.Is(err, errPartialTimeout) {
			return
		}
		switch {
		case lineEnded:
			pause, due = minPartialWait, time.Time{}
		case err != nil:
			pause, due = min(2*pause, maxPartialWait), time.Time{}
		}
		if due.IsZero() && len(rest) > 0 {
			due = now.Add(pause)
		}
		pending = copy(buf, rest)
	}
}
