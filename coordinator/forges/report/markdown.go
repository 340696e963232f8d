package report

import (
	"regexp"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/shared/ci"
)

// escapes matches terminal control sequences: colors, cursor movement, titles and links.
var escapes = regexp.MustCompile(`\x1b(\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(\x07|\x1b\\)?)`)

// plain removes what is invisible or changes how the following text is displayed.
func plain(s string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && r != '\t' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) {
			return -1
		}
		return r
	}, escapes.ReplaceAllString(s, ""))
}

func oneLine(s string) string { return ci.Cut(strings.Join(strings.Fields(plain(s)), " "), 400) }

// delimiter returns a run of at least n backticks that is longer than any in s.
func delimiter(s string, n int) string {
	run := 0
	for i := range len(s) {
		if run++; s[i] != '`' {
			run = 0
		}
		n = max(n, run+1)
	}
	return strings.Repeat("`", n)
}

// longRun matches runs of backticks that would need a longer delimiter than every
// Markdown renderer supports.
var longRun = regexp.MustCompile("`{10,}")

func shortRuns(s string) string { return longRun.ReplaceAllString(s, "`````````") }

// code returns text as a code span on one line.
func code(s string) string {
	if s = shortRuns(oneLine(s)); s == "" {
		return ""
	}
	d := delimiter(s, 1)
	if len(d) > 1 {
		s = " " + s + " "
	}
	return d + s + d
}

// cell is code for a table. A bar ends a cell even in a code span, and renderers
// disagree on how to escape it after a backslash.
func cell(s string) string { return code(strings.ReplaceAll(s, "|", "¦")) }

// block returns text as a fenced code block.
func block(s string) string {
	s = shortRuns(s)
	d := delimiter(s, 3)
	return d + "text\n" + s + "\n" + d + "\n"
}

// tail returns the end of a log as a terminal would show it, without colors.
func tail(log string) string {
	lines := strings.Split(strings.TrimRight(log, "\r\n"), "\n")
	lines = lines[max(0, len(lines)-tailLines):]
	for i, line := range lines {
		line = strings.TrimRight(line, "\r")
		lines[i] = plain(line[strings.LastIndexByte(line, '\r')+1:]) // a progress bar overwrites itself
	}
	text := strings.Join(lines, "\n")
	if len(text) > maxTail {
		text = "…" + strings.ToValidUTF8(text[len(text)-maxTail:], "")
	}
	return text
}
