package testreport

import (
	"bytes"
	"encoding/binary"
	"regexp"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

var colorCode = regexp.MustCompile(`(\x1b|&#27;|&#x1[bB];)\[[0-9;]*m`)

// DecodeText converts a file to UTF-8 without control characters. It reads UTF-16 with a byte
// order mark, and takes bytes that are not valid UTF-8 for ISO-8859-1. Agents mask the text that
// coordinators later show, so both decode it here.
func DecodeText(data []byte) []byte {
	for mark, order := range map[string]binary.ByteOrder{"\xff\xfe": binary.LittleEndian, "\xfe\xff": binary.BigEndian} {
		if rest, ok := bytes.CutPrefix(data, []byte(mark)); ok {
			units := make([]uint16, len(rest)/2)
			for i := range units {
				units[i] = order.Uint16(rest[2*i:])
			}
			data = []byte(string(utf16.Decode(units)))
		}
	}
	if bytes.IndexByte(data, 0x1b) >= 0 || bytes.Contains(data, []byte("&#27;")) || bytes.Contains(data, []byte("&#x1")) {
		data = colorCode.ReplaceAll(data, nil)
	}
	out := make([]byte, 0, len(data))
	for len(data) > 0 {
		r, size := utf8.DecodeRune(data)
		if r == utf8.RuneError && size == 1 {
			r = rune(data[0])
		}
		if data = data[size:]; visible(r) {
			out = utf8.AppendRune(out, r)
		}
	}
	return out
}

func visible(r rune) bool {
	return r == '\n' || r == '\t' || !unicode.IsControl(r) && r != 0xfeff && r != 0xfffe && r != 0xffff
}
