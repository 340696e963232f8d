// Package mask replaces secret values, and their common encodings, in text and in streams.
//
// Masking prevents accidents, such as `set -x` or a tool that prints its configuration. Code
// that holds a secret can always encode it in a way that is not recognized.
package mask

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
)

// Replacement stands for each run of masked bytes.
const Replacement = "***"

// minDerived is the shortest base64 fragment, or line without letters and digits, that is
// masked. Shorter ones, such as the braces of a JSON secret, would match everywhere.
const minDerived = 4

// Masker knows what to mask. It is immutable, and a nil Masker masks nothing.
type Masker struct {
	patterns [][]byte // sorted and distinct; none is empty or contains a line break
	size     int      // of all patterns together
}

// New returns a Masker for the values, or nil if they are all blank. The order of the values
// does not matter.
func New(values ...string) *Masker {
	var all []string
	for _, v := range values {
		trimmed := strings.TrimSpace(v)
		if trimmed == "" {
			continue
		}
		all = slices.Concat(all, lines(trimmed), encodings(v), encodings(trimmed))
	}
	if len(all) == 0 {
		return nil
	}
	slices.Sort(all)
	m := &Masker{}
	for _, p := range slices.Compact(all) {
		m.patterns = append(m.patterns, []byte(p))
		m.size += len(p)
	}
	return m
}

// String masks a complete text.
func (m *Masker) String(text string) string {
	if m == nil {
		return text
	}
	s := m.Stream()
	out := s.Write(nil, []byte(text))
	return string(s.emit(out, len(s.text)))
}

// lines returns the lines of a value. Masking them one by one also covers output that
// indents or prefixes each line, or changes the line endings.
func lines(value string) []string {
	var all, telling []string
	for line := range strings.FieldsFuncSeq(value, func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		all = append(all, line)
		if len(line) >= minDerived || strings.ContainsFunc(line, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }) {
			telling = append(telling, line)
		}
	}
	if len(telling) == 0 {
		return all
	}
	return telling
}

func encodings(value string) []string {
	return slices.Concat(base64Forms(value), urlForms(value), quotedForms(value))
}

// base64Forms returns the value's own encodings, and the characters that it determines when it
// is part of a longer encoded text, at each of the three possible offsets.
func base64Forms(value string) []string {
	var forms []string
	for _, enc := range []*base64.Encoding{base64.StdEncoding, base64.URLEncoding} {
		own := enc.EncodeToString([]byte(value))
		forms = append(forms, own, strings.TrimRight(own, "="))
		for offset := range 3 {
			text := enc.EncodeToString(append(make([]byte, offset), value...))
			forms = append(forms, text[(offset*8+5)/6:(offset+len(value))*8/6])
		}
	}
	return slices.DeleteFunc(forms, func(f string) bool { return len(f) < minDerived })
}

// urlForms returns the percent-encodings of common libraries, which differ in the punctuation
// that they leave alone.
func urlForms(value string) []string {
	forms := []string{url.PathEscape(value), url.User(value).String()}
	for _, keep := range []string{
		"-_.~",      // RFC 3986: Go, curl, jq
		"-_.~/",     // Python's quote
		"-_.~!*'()", // JavaScript's encodeURIComponent
		"-_.*",      // HTML forms, Java
		"-_.",       // PHP's urlencode
	} {
		for _, escape := range []string{"%%%02X", "%%%02x"} {
			var b strings.Builder
			for _, c := range []byte(value) {
				if isAlphanumeric(c) || strings.IndexByte(keep, c) >= 0 {
					b.WriteByte(c)
				} else {
					fmt.Fprintf(&b, escape, c)
				}
			}
			forms = append(forms, b.String(), strings.ReplaceAll(b.String(), "%20", "+"))
		}
	}
	return forms
}

// quotedForms returns the value as it appears between quotes in JSON, in Go's %q and in a
// shell trace.
func quotedForms(value string) []string {
	unquote := func(s string) string { return s[1 : len(s)-1] }
	forms := []string{unquote(strconv.Quote(value))}
	if trimmed := strings.TrimSpace(value); !strings.ContainsAny(trimmed, "\r\n") {
		forms = append(forms, strings.ReplaceAll(trimmed, "'", `'\''`))
	}
	for _, html := range []bool{false, true} {
		var b bytes.Buffer
		enc := json.NewEncoder(&b)
		enc.SetEscapeHTML(html)
		_ = enc.Encode(value) // a string always encodes
		text := unquote(strings.TrimSuffix(b.String(), "\n"))
		for _, f := range []string{text, escapeNonASCII(text)} {
			forms = append(forms, f, strings.ReplaceAll(f, "/", `\/`))
		}
	}
	return forms
}

// escapeNonASCII writes JSON text as Python and PHP do by default.
func escapeNonASCII(text string) string {
	var b strings.Builder
	for _, r := range text {
		if r < unicode.MaxASCII {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}

func isAlphanumeric(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
}
