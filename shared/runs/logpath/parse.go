package logpath

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"time"
)

// parseOwn reads a line of the form that Writer.Append writes for text, which is
// nearly every line of nearly every log. Whatever else it finds it leaves to a
// parser of JSON.
//
// It compares with constants, which needs no call, and fills in r, which a result would copy several times.
func parseOwn(line []byte, r *Record) (ok bool) {
	const head, beforeStream, beforeText, end, partialEnd = `{"t":`, `,"s":"`, `","m":"`, `"}`, `","p":true}`
	if len(line) < len(head) || string(line[:len(head)]) != head {
		return false
	}
	ns, digits := leadingNumber(line[len(head):])
	rest := line[len(head)+digits:]
	const stream, text = len(beforeStream), len(beforeStream) + 1 + len(beforeText)
	if digits == 0 || digits > 19 || ns > math.MaxInt64 || len(rest) < text+len(end) {
		return false
	}
	r.Time, r.Stream = time.Unix(0, int64(ns)), Stream(rest[stream])
	knownStream := r.Stream == Stdout || r.Stream == Stderr || r.Stream == System
	if !knownStream || string(rest[:stream]) != beforeStream || string(rest[stream+1:text]) != beforeText {
		return false
	}
	rest = rest[text:]
	n := len(rest)
	if rest[n-1] == '\n' {
		n--
	}
	switch {
	case n >= len(end) && string(rest[n-len(end):n]) == end:
		n -= len(end)
	case n >= len(partialEnd) && string(rest[n-len(partialEnd):n]) == partialEnd:
		n -= len(partialEnd)
		r.Partial = true
	default:
		return false
	}
	r.Data, ok = unescape(rest[:n])
	return ok
}

// leadingNumber returns the value and the number of the digits at the start of s. It reads eight at a time.
// The value overflows after 19 digits.
func leadingNumber(s []byte) (value uint64, digits int) {
	for ; digits+8 <= len(s); digits += 8 {
		word := binary.LittleEndian.Uint64(s[digits:]) ^ '0'*ones
		if ((word+(0x80-10)*ones)|word)&highs != 0 {
			break
		}
		word = (word*10 + word>>8) & 0x00ff00ff00ff00ff
		word = (word*100 + word>>16) & 0x0000ffff0000ffff
		value = value*1e8 + (word*10000+word>>32)&0xffffffff
	}
	for ; digits < len(s) && s[digits]-'0' <= 9; digits++ {
		value = 10*value + uint64(s[digits]-'0')
	}
	return value, digits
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
