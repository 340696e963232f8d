package render

import (
	"encoding/binary"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/shared/base/ansi"
)

const colourReset = "\x1b[0m"

// plain makes text that somebody else wrote safe between others: colours are all
// that is left of what a terminal would obey, and they end with the text.
func plain(text string, blanks string) string {
	if printablePrefix(text) == len(text) {
		return text
	}
	var out strings.Builder
	out.Grow(len(text))
	coloured := false
	for len(text) > 0 {
		if n := printablePrefix(text); n > 0 {
			out.WriteString(text[:n])
			text = text[n:]
			continue
		}
		if escape := text[:ansi.Len(text)]; escape != "" {
			if ansi.IsColor(escape) {
				out.WriteString(escape)
				coloured = escape != colourReset && escape != "\x1b[m"
			}
			text = text[len(escape):]
			continue
		}
		r, n := utf8.DecodeRuneInString(text)
		if unicode.IsControl(r) && !strings.ContainsRune(blanks, r) {
			out.WriteByte(' ')
		} else {
			out.WriteString(text[:n])
		}
		text = text[n:]
	}
	if coloured {
		out.WriteString(colourReset)
	}
	return out.String()
}

// printablePrefix returns how many bytes at the start of text are printable ASCII. It checks eight at a time.
func printablePrefix(text string) (n int) {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	for ; n+8 <= len(text); n += 8 {
		word := binary.LittleEndian.Uint64([]byte(text[n : n+8]))
		if ((word-' '*ones)|(word+ones)|word)&highs != 0 {
			break
		}
	}
	for n < len(text) && text[n] >= ' ' && text[n] <= '~' {
		n++
	}
	return n
}

// OneLine is for a cell, or a value behind its name.
func OneLine(text string) string { return plain(text, "") }

// LogLine is a line of a log as people read it: what a carriage return went back
// over, as bars of progress do, is gone. `logs --raw` has every byte.
func LogLine(text string) string {
	if strings.Contains(text, "\r") { // much faster than a search from the end
		text = strings.TrimRight(text, "\r")
		text = text[strings.LastIndexByte(text, '\r')+1:]
	}
	return plain(text, "\t")
}
