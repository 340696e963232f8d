package logpath

import (
	"bytes"
	"math"
	"slices"
	"strconv"
	"time"
)

// parseOwn reads a line of the form that Writer.Append writes for text, which is
// nearly every line of nearly every log. Whatever else it finds it leaves to a
// parser of JSON.
func parseOwn(line []byte) (Record, bool) {
	rest, ok := bytes.CutPrefix(line, []byte(`{"t":`))
	digits, ns := 0, uint64(0)
	for ; digits < len(rest) && rest[digits]-'0' <= 9; digits++ {
		ns = 10*ns + uint64(rest[digits]-'0')
	}
	if !ok || digits == 0 || digits > 19 || ns > math.MaxInt64 {
		return Record{}, false
	}
	rest, ok = bytes.CutPrefix(rest[digits:], []byte(`,"s":"`))
	if !ok || len(rest) < len(`o","m":""}`) {
		return Record{}, false
	}
	r := Record{Time: time.Unix(0, int64(ns)), Stream: Stream(rest[0])}
	if r.Stream != Stdout && r.Stream != Stderr && r.Stream != System {
		return Record{}, false
	}
	if rest, ok = bytes.CutPrefix(rest[1:], []byte(`","m":"`)); !ok {
		return Record{}, false
	}
	rest = bytes.TrimSuffix(rest, []byte("\n"))
	if text, partial := bytes.CutSuffix(rest, []byte(`","p":true}`)); partial {
		r.Partial, rest = true, text
	} else if rest, ok = bytes.CutSuffix(rest, []byte(`"}`)); !ok {
		return Record{}, false
	}
	r.Data, ok = unescape(rest)
	return r, ok
}

// unescape undoes appendEscaped. It returns s itself if that has no escape.
func unescape(s []byte) ([]byte, bool) {
	at := bytes.IndexByte(s, '\\')
	if at < 0 {
		return slices.Clip(s), bytes.IndexByte(s, '"') < 0
	}
	out := make([]byte, 0, len(s))
	for ; at >= 0; at = bytes.IndexByte(s, '\\') {
		if bytes.IndexByte(s[:at], '"') >= 0 || at+1 == len(s) {
			return nil, false
		}
		out = append(out, s[:at]...)
		c := s[at+1]
		s = s[at+2:]
		switch c {
		case '"', '\\':
		case 't':
			c = '\t'
		case 'r':
			c = '\r'
		case 'n':
			c = '\n'
		case 'u':
			if len(s) < 4 || s[0] != '0' || s[1] != '0' {
				return nil, false
			}
			n, err := strconv.ParseUint(string(s[2:4]), 16, 8)
			if err != nil || n >= 0x20 {
				return nil, false
			}
			c, s = byte(n), s[4:]
		default:
			return nil, false
		}
		out = append(out, c)
	}
	return append(out, s...), bytes.IndexByte(s, '"') < 0
}
