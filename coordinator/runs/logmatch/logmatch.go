// Package logmatch finds a query in the lines of a log, as a reader sees them: without escape sequences.
package logmatch

import (
	"bytes"
	"encoding/binary"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/shared/base/ansi"
)

// Matcher is a compiled query. It is not safe for concurrent use.
type Matcher struct {
	// literal is the query, or a text that each match of regex contains. It is in lower case if fold is set.
	literal      []byte
	asciiLiteral bool
	fold         bool
	regex        *regexp.Regexp

	stripped, lowered []byte // buffers
}

// New compiles a text or an RE2 expression.
func New(query string, isRegex, caseSensitive bool) (*Matcher, error) {
	if !isRegex && caseSensitive {
		return &Matcher{literal: []byte(query)}, nil
	}
	if !isRegex {
		isASCII := !strings.ContainsFunc(query, func(r rune) bool { return r >= utf8.RuneSelf })
		return &Matcher{literal: bytes.ToLower([]byte(query)), asciiLiteral: isASCII, fold: true}, nil
	}
	tree, err := syntax.Parse(query, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if !caseSensitive {
		query = "(?i)" + query
	}
	regex, err := regexp.Compile(query)
	return &Matcher{literal: []byte(strings.ToLower(required(tree))), asciiLiteral: true, fold: true, regex: regex}, err
}

// required returns the longest ASCII text that it can find in every match of an expression, or "".
func required(re *syntax.Regexp) (longest string) {
	switch re.Op {
	case syntax.OpLiteral:
		if slices.Max(re.Rune) < utf8.RuneSelf {
			return string(re.Rune)
		}
	case syntax.OpConcat, syntax.OpCapture, syntax.OpPlus:
		for _, sub := range re.Sub {
			text := required(sub)
			if len(text) > len(longest) {
				longest = text
			}
		}
	default:
	}
	return longest
}

// Find returns a line without its escape sequences, and the offset of the first match in that, or -1.
// The text is valid until the next call. Lowercasing changes the length of a few characters, so the offset is approximate.
func (m *Matcher) Find(line []byte) (text []byte, at int) {
	text = m.strip(line)
	if !m.fold {
		return text, bytes.Index(text, m.literal)
	}
	isASCII := m.lowerASCII(text)
	asciiSuffices := isASCII || m.asciiLiteral && !hasVariantOfASCII(text)
	switch {
	case m.regex == nil && asciiSuffices:
		return text, bytes.Index(m.lowered, m.literal)
	case m.regex == nil:
		return text, bytes.Index(bytes.ToLower(text), m.literal)
	case asciiSuffices && !bytes.Contains(m.lowered, m.literal): // many times faster than the expression
		return text, -1
	}
	match := m.regex.FindIndex(text)
	if match == nil {
		return text, -1
	}
	return text, match[0]
}

func (m *Matcher) strip(line []byte) []byte {
	at := bytes.IndexByte(line, ansi.Escape)
	if at < 0 {
		return line
	}
	m.stripped = m.stripped[:0]
	for ; at >= 0; at = bytes.IndexByte(line, ansi.Escape) {
		m.stripped, line = append(m.stripped, line[:at]...), line[at:]
		n := ansi.Len(line)
		switch {
		case n == 0:
			m.stripped, n = append(m.stripped, ansi.Escape), 1
		case n == 2 && line[1] == ']': // the web UI also hides a command without a terminator
			n = ansi.CommandEnd(line)
		}
		line = line[n:]
	}
	m.stripped = append(m.stripped, line...)
	return m.stripped
}

// hasVariantOfASCII reports whether text has a letter whose other case is ASCII: a dotted I, a long s or the kelvin sign.
func hasVariantOfASCII(text []byte) bool {
	return bytes.Contains(text, []byte("\u0130")) || bytes.Contains(text, []byte("\u017f")) || bytes.Contains(text, []byte("\u212a"))
}

// lowerASCII sets m.lowered to text with its ASCII letters in lower case, eight bytes at a time. It reports whether text is ASCII.
func (m *Matcher) lowerASCII(text []byte) bool {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	padded := binary.LittleEndian.AppendUint64(append(m.lowered[:0], text...), 0)
	m.lowered = padded[:len(text)]
	var all uint64
	for i := 0; i < len(text); i += 8 {
		word := binary.LittleEndian.Uint64(padded[i:])
		all |= word
		low := word &^ highs
		upper := (low + (0x80-'A')*ones) &^ (low + (0x7f-'Z')*ones) &^ word & highs // the high bit of each capital letter
		binary.LittleEndian.PutUint64(padded[i:], word|upper>>2)
	}
	return all&highs == 0
}
