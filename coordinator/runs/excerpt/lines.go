package excerpt

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxRawLine = 2048 // bytes of a line that are read, with its escape sequences
	maxLine    = 400  // bytes of a line that are shown
)

type line struct {
	Line
	system bool
	// content is the line as its tool printed it, without the indentation.
	content   string
	indent    int
	kind      kind
	traceback bool // it is a frame of Python's
}

// escapes matches terminal control sequences, also one that is cut off.
var escapes = lazyregexp.New(`\x1b(?:\[[0-?]*[ -/]*[@-~]?|\][^\x07\x1b]*(?:\x07|\x1b\\)?|[ -/]*[0-~])`)

// labels matches what wrappers put before each line of a tool.
var labels = anyOf(
	`#\d+ (?:\d+\.\d+ )?`,          // an image build
	`\d{4}-\d\d-\d\dT[\d:.]+Z `,    // a timestamp
	`[\w.-]+-\d+ +\| `,             // Compose
	`[@a-z][\w/-]*:[a-z][\w:-]*: `, // Turborepo
	`\[[a-z0-9][\w /:-]*\] `,       // concurrent commands
	`npm (?:ERR!|error)(?: |$)`,    // also before the output of a package's script
	`\{"Time":.*?"Output":"`,       // go test -json
)

// maxLabels is how many wrappers may be nested.
const maxLabels = 3

func withoutLabels(text string) string {
	for range maxLabels {
		label := labels.FindStringSubmatch(text)
		if label == nil || label[0] == "[error] " || label[0] == "[warn] " {
			break
		}
		text = text[len(label[0]):]
	}
	return text
}

// plainLines joins the parts of lines, and reduces each line to its visible text.
func plainLines(records []Record) []line {
	lines := make([]line, 0, len(records))
	open := map[int]Record{}
	for _, r := range records {
		if start, ok := open[r.Stream]; ok {
			r.Data = slices.Concat(start.Data, r.Data)
			delete(open, r.Stream)
		}
		r.Data = lastState(r.Data)
		if r.Partial {
			open[r.Stream] = r
			continue
		}
		lines = append(lines, plain(r))
	}
	for _, r := range open {
		lines = append(lines, plain(r))
	}
	slices.SortFunc(lines, func(a, b line) int { return cmp.Compare(a.Number, b.Number) })
	return lines
}

// lastState returns the start of what follows a line's last carriage return, with which a progress bar replaces itself.
func lastState(data []byte) []byte {
	start := bytes.LastIndexByte(bytes.TrimRight(data, "\r"), '\r') + 1
	return data[start:min(len(data), start+maxRawLine)]
}

func plain(r Record) line {
	text := string(r.Data)
	if strings.Contains(text, "\x1b") {
		text = escapes.ReplaceAllString(text, "")
	}
	text = strings.TrimRight(strings.Map(visible, text), " \t")
	if len(text) > maxLine {
		text = ci.Cut(text, maxLine) + gapMark
	}
	own := withoutLabels(text)
	content := strings.TrimSpace(own)
	return line{Line: Line{Number: r.Number, Text: text}, system: r.System, content: content, indent: len(own) - len(content)}
}

// visible drops the characters that control a terminal, break a line or reorder text.
func visible(r rune) rune {
	control := r != '\t' && unicode.IsControl(r)
	reorders := r > unicode.MaxASCII && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
	if control || reorders {
		return -1
	}
	return r
}
