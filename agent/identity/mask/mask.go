// Package mask replaces secret values, the credentials inside them and their common encodings,
// in text and in streams.
//
// Masking prevents accidents, such as `set -x` or a tool that prints its configuration. Code
// that holds a secret can always encode it in a way that is not recognized.
package mask

import (
	"slices"
	"strings"
	"unicode"
)

// Replacement stands for each run of masked bytes.
const Replacement = "***"

const (
	// minDerived is the shortest base64 fragment, inner value, or line without letters and digits
	// that is masked. Shorter ones, such as the braces of a JSON secret, would match everywhere.
	minDerived = 4
	// minEncoded is the shortest line or inner value that is also masked as base64.
	minEncoded = 6
	// budget limits the bytes of one secret's patterns, beyond the forms of its complete value.
	budget = 4 << 20
	// patternCost is what a pattern takes of the budget besides its text.
	patternCost = 48
	// maxPattern is the size of the pieces in which a longer pattern is matched in logs. It bounds
	// the work for each byte of input, and the text that a Stream holds back.
	maxPattern = 256
)

// Masker knows what to mask. It is immutable, and a nil Masker masks nothing.
type Masker struct {
	all    *index
	values *[]string // a pointer keeps Masker comparable
}

// New returns a Masker for the values, or nil if they are all blank. The order of the values
// does not matter.
func New(values ...string) *Masker {
	var all []string
	for _, v := range values {
		if strings.TrimSpace(v) == "" {
			continue
		}
		set := patternSet{has: map[string]bool{}}
		set.addWhole(v)
		set.addParts(v)
		for p := range set.has {
			all = appendPieces(all, p)
		}
	}
	if len(all) == 0 {
		return nil
	}
	return &Masker{all: newIndex(all), values: new(slices.Clone(values))}
}

// With returns a Masker for more values.
func (m *Masker) With(values ...string) *Masker {
	if m == nil {
		return New(values...)
	}
	return New(slices.Concat(*m.values, values)...)
}

// String masks a complete text that people read, such as a message.
func (m *Masker) String(text string) string {
	if m == nil {
		return text
	}
	return m.all.mask(text)
}

// Hides reports whether String would change a text. A text that programs read, such as a step's
// output, must then be withheld, because masking would corrupt it.
func (m *Masker) Hides(text string) bool {
	return m.String(text) != text
}

// patternSet collects the patterns of one secret.
type patternSet struct {
	has  map[string]bool
	cost int
}

// add skips forms with line breaks. Their lines are patterns of their own.
func (s *patternSet) add(forms ...string) {
	for _, f := range forms {
		if f != "" && !s.has[f] && !strings.ContainsAny(f, "\r\n") {
			s.has[f] = true
			s.cost += len(f) + patternCost
		}
	}
}

func (s *patternSet) addWhole(value string) {
	trimmed := strings.TrimSpace(value)
	s.add(lines(trimmed)...)
	for _, v := range slices.Compact([]string{value, trimmed}) {
		s.add(slices.Concat(base64Forms(v), urlForms(v), quotedForms(v))...)
	}
}

// addParts adds the inner values and lines of a secret in each encoding. The most likely forms
// come first, so a secret that exhausts the budget loses only the rarest.
func (s *patternSet) addParts(value string) {
	value, s.cost = strings.TrimSpace(value), 0
	var parts []string
	seen := map[string]bool{}
	// Programs that decode their input, such as Node.js and jq, replace each invalid byte with U+FFFD.
	decoded := string([]rune(value))
	for _, v := range append(innerValues(value), value, decoded) {
		for _, part := range append(lines(v), v) {
			if len(part) >= minDerived && !seen[part] {
				parts, seen[part] = append(parts, part), true
			}
		}
	}
	for _, forms := range []func(string) []string{printedForms, quotedForms, splitForms, urlForms, longBase64Forms, nestedForms, requotedForms} {
		for _, part := range parts {
			if s.cost > budget {
				return
			}
			s.add(forms(part)...)
		}
	}
}

// appendPieces appends a pattern, or pieces that cover it.
func appendPieces(patterns []string, p string) []string {
	for at := 0; at+maxPattern < len(p); at += maxPattern {
		patterns = append(patterns, p[at:at+maxPattern])
	}
	return append(patterns, p[max(0, len(p)-maxPattern):])
}

func isLineBreak(r rune) bool { return r == '\n' || r == '\r' }

// lines returns the lines of a value. Masking them one by one also covers output that
// indents or prefixes each line, or changes the line endings.
func lines(value string) []string {
	var all, telling []string
	for line := range strings.FieldsFuncSeq(value, isLineBreak) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		all = append(all, line)
		if literals[strings.TrimSuffix(line, ",")] { // an item of a JSON array
			continue
		}
		if len(line) >= minDerived || strings.ContainsFunc(line, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }) {
			telling = append(telling, line)
		}
	}
	if len(telling) == 0 {
		return all
	}
	return telling
}

func isAlphanumeric(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
}
