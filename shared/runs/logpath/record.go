package logpath

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Stream says where a record comes from.
type Stream byte

// The streams. System is what the agent itself says about the attempt.
const (
	Stdout Stream = 'o'
	Stderr Stream = 'e'
	System Stream = 'y'
)

// String returns stdout, stderr or system.
func (s Stream) String() string {
	switch s {
	case Stderr:
		return "stderr"
	case System:
		return "system"
	default:
		return "stdout"
	}
}

// Record is one line of a log without its newline, or a part of an overlong
// one (Partial: the line goes on in the next record of the same stream).
type Record struct {
	Time    time.Time
	Stream  Stream
	Data    []byte
	Partial bool
}

// AppendText appends the record as a reader sees it: its bytes, and a newline
// unless the line goes on.
func (r Record) AppendText(dst []byte) []byte {
	dst = append(dst, r.Data...)
	if !r.Partial {
		dst = append(dst, '\n')
	}
	return dst
}

// Writer encodes records that follow each other. Lines that are
// printed at once have the same time: it is rendered once.
type Writer struct {
	time   int64
	stream Stream
	head   [len(`{"t":-9223372036854775808,"s":"o",`)]byte
	n      int // of the head
}

// Append appends r as one line of NDJSON with its newline:
//
//	{"t":<ns since 1970>,"s":"o|e|y","m":"text"}    or "b":"<base64>" when the
//	data is not UTF-8, and "p":true when the record is partial
func (w *Writer) Append(dst []byte, r Record) []byte {
	if at := r.Time.UnixNano(); at != w.time || r.Stream != w.stream {
		w.time, w.stream = at, r.Stream
		head := strconv.AppendInt(append(w.head[:0], `{"t":`...), at, 10)
		w.n = len(append(append(head, `,"s":"`...), byte(r.Stream), '"', ','))
	}
	dst = append(dst, w.head[:w.n]...)
	switch {
	case clean(r.Data):
		dst = append(append(dst, `"m":"`...), r.Data...)
	case utf8.Valid(r.Data):
		dst = appendEscaped(append(dst, `"m":"`...), r.Data)
	default:
		dst = base64.StdEncoding.AppendEncode(append(dst, `"b":"`...), r.Data)
	}
	dst = append(dst, '"')
	if r.Partial {
		dst = append(dst, `,"p":true`...)
	}
	return append(dst, '}', '\n')
}

// appendEscaped appends valid UTF-8 as the inside of a JSON string.
func appendEscaped(dst, s []byte) []byte {
	const hex = "0123456789abcdef"
	from := 0
	for i := plain(s, 0); i < len(s); i = plain(s, i+1) {
		c := s[i]
		dst = append(dst, s[from:i]...)
		from = i + 1
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\t':
			dst = append(dst, '\\', 't')
		case '\r':
			dst = append(dst, '\\', 'r')
		case '\n':
			dst = append(dst, '\\', 'n')
		default:
			dst = append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		}
	}
	return append(dst, s[from:]...)
}

// One byte of eight in a word: its lowest bit, and its highest.
const ones, highs = 0x0101010101010101, 0x8080808080808080

// clean tells whether s is ASCII without anything to escape, as most lines are; it may
// say no of short ones. It looks at eight bytes at once: this is what every byte of every
// log goes through.
func clean(s []byte) bool {
	if len(s) < 8 {
		return len(s) == 0
	}
	found := uint64(0)
	for i, last := 0, len(s)-8; ; i += 8 {
		i = min(i, last)
		w := binary.LittleEndian.Uint64(s[i:])
		// A byte that is below 0x20, a quote or a backslash, or no ASCII, has its high bit set.
		found |= (w - 0x20*ones) | ((w ^ '"'*ones) - ones) | ((w ^ '\\'*ones) - ones) | w
		if i == last {
			return found&highs == 0
		}
	}
}

// plain returns where the next byte is at or behind i that has to be escaped, of any text.
func plain(s []byte, i int) int {
	for ; i+8 <= len(s); i += 8 {
		w := binary.LittleEndian.Uint64(s[i:])
		quote, slash := w^('"'*ones), w^('\\'*ones)
		// As above, but for bytes that are no ASCII.
		found := ((w - 0x20*ones) &^ w) | ((quote - ones) &^ quote) | ((slash - ones) &^ slash)
		if found&highs != 0 {
			break // one of these eight, or, rarely, a byte behind such a one
		}
	}
	for ; i < len(s); i++ {
		if c := s[i]; c < 0x20 || c == '"' || c == '\\' {
			break
		}
	}
	return i
}

type wireRecord struct {
	T *int64  `json:"t"`
	S string  `json:"s"`
	M *string `json:"m"`
	B []byte  `json:"b"`
	P bool    `json:"p"`
}

// ParseRecord reads one line that Writer.Append wrote, with or without its newline.
func ParseRecord(line []byte) (Record, error) {
	r, err := ParseRecordInPlace(line)
	r.Data = bytes.Clone(r.Data)
	return r, err
}

// ParseRecordInPlace is ParseRecord without a copy: the record's data may be a part of line.
func ParseRecordInPlace(line []byte) (r Record, _ error) {
	if parseOwn(line, &r) {
		return r, nil
	}
	return parseJSON(line)
}

func parseJSON(line []byte) (Record, error) {
	var w wireRecord
	if err := json.Unmarshal(line, &w); err != nil {
		return Record{}, ci.Errorf(ci.Invalid, "cannot read log record: %w", err)
	}
	if w.T == nil || len(w.S) != 1 || (w.M == nil) == (w.B == nil) {
		return Record{}, ci.Errorf(ci.Invalid, "cannot read log record: t, s, and one of m and b are required")
	}
	r := Record{Time: time.Unix(0, *w.T), Stream: Stream(w.S[0]), Data: w.B, Partial: w.P}
	switch r.Stream {
	case Stdout, Stderr, System:
	default:
		return Record{}, ci.Errorf(ci.Invalid, "cannot read log record: unknown stream %q", w.S)
	}
	if w.M != nil {
		r.Data = []byte(*w.M)
	}
	return r, nil
}
