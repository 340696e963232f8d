package render

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode"
)

var colourCodes = regexp.MustCompile("\x1b\\[[0-9;:]*m")

// Text is OneLine for a name or title, such as a commit's subject. It also removes colors, which can
// hide text, and the characters that reorder the text around them.
func Text(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp) {
			return -1
		}
		return r
	}, colourCodes.ReplaceAllString(OneLine(text), ""))
}

// Clip shortens a text to n characters, of which the last is an ellipsis.
func Clip(text string, n int) string {
	runes := []rune(text)
	if len(runes) <= n || n < 1 {
		return text
	}
	return strings.TrimRight(string(runes[:n-1]), " ") + "…"
}

// Cell returns Text, shortened to n characters if w is a terminal. A pipe gets all of it.
func Cell(w io.Writer, text string, n int) string {
	if text = Text(text); IsTerminal(w) {
		return Clip(text, n)
	}
	return text
}

// Count returns a number with its noun: "1 use", "2 uses", "3 entries".
func Count[N ~int | ~int32 | ~int64 | ~uint64](n N, noun string) string {
	if stem, ok := strings.CutSuffix(noun, "y"); n != 1 && ok {
		noun = stem + "ies"
	} else if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
