// Package excerpt picks the lines of a log that most likely explain a failure. Pages, comments,
// notifications and the CLI all show its result. It is pure.
package excerpt

import (
	"slices"
	"strconv"
	"strings"
)

const (
	// maxLines and maxBytes bound an excerpt's Text.
	maxLines = 30
	maxBytes = 2800

	linesBefore = 6
	linesAfter  = 16
	endLines    = 4   // of the output, added to an error that may be unrelated
	endBytes    = 600 // the budget of those lines
	gapMark     = "…"
)

// Record is a line of a log, or a part of one.
type Record struct {
	Number  int64 // from 1
	Stream  int
	Data    []byte
	Partial bool // the next record of its stream continues it
	System  bool // the agent wrote it, not the step
}

// Line is a line as plain text. Its number is that of its last record.
type Line struct {
	Number int64
	Text   string
}

// Excerpt is a part of a log. It is the zero value for a log without text.
type Excerpt struct {
	Lines []Line
	// Line is the number of the line with the error if Matched is set, and otherwise that of the last line.
	Line    int64
	Matched bool
	// Resumes is the number of the line that follows omitted output, or 0.
	Resumes int64
}

// Text returns the lines, with a mark where output is omitted.
func (e Excerpt) Text() string {
	var lines []string
	for _, l := range e.Lines {
		if l.Number == e.Resumes {
			lines = append(lines, gapMark)
		}
		lines = append(lines, l.Text)
	}
	return strings.Join(lines, "\n")
}

// Ending describes how an attempt ended.
type Ending struct {
	// Interrupted says that the command did not end by itself, as after a timeout.
	// What it did last then matters more than an error that it survived.
	Interrupted bool
	// Message is the attempt's. That of an Actions job names the step that failed it.
	Message string
}

// Pick returns the excerpt of the last records of a log.
func Pick(records []Record, ending Ending) Excerpt {
	lines := plainLines(records)
	if !ending.Interrupted {
		lines = failedSection(lines, ending.Message)
	}
	lines = trimBlank(slices.DeleteFunc(lines, isMarker))
	if len(lines) == 0 {
		return Excerpt{}
	}
	last := len(lines) - 1
	at, found := last, ordinary
	if !ending.Interrupted {
		at, found = findCause(lines)
	}
	if found == ordinary {
		from, to := widen(lines, last, maxLines-1, 0, maxBytes)
		return Excerpt{Lines: export(lines[from:to]), Line: lines[last].Number}
	}
	before, after := linesBefore, linesAfter
	if found == summary { // what it summarizes precedes it
		before, after = after, before
	}
	from, to := widen(lines, at, before, after, maxBytes-endBytes-len(gapMark))
	from, to = withoutPasses(lines, from, at, to)
	e := Excerpt{Lines: export(lines[from:to]), Line: lines[at].Number, Matched: true}
	if found < diagnostic && to <= last {
		start, _ := widen(lines, last, endLines-1, 0, endBytes)
		end := export(lines[max(start, to):])
		if start > to {
			e.Resumes = end[0].Number
		}
		e.Lines = append(e.Lines, end...)
	}
	return e
}

// widen returns the range around a line that fits the limits, preferring near lines.
func widen(lines []line, at, before, after, budget int) (from, to int) {
	size := func(i int) int { return len(lines[i].Text) + 1 }
	from, to = at, at+1
	budget -= size(at)
	for range max(before, after) {
		if to < len(lines) && to-at <= after && size(to) <= budget {
			budget -= size(to)
			to++
		}
		if from > 0 && at-from < before && size(from-1) <= budget {
			from--
			budget -= size(from)
		}
	}
	return from, to
}

// withoutPasses narrows a range so that it ends at the nearest passing test on either side of a line.
func withoutPasses(lines []line, from, at, to int) (int, int) {
	for i := from; i < to; i++ {
		if classify(lines[i].content()) != passed {
			continue
		}
		if i > at {
			return from, i + 1
		}
		from = i
	}
	return from, to
}

func export(lines []line) (out []Line) {
	for _, l := range trimBlank(lines) {
		out = append(out, l.Line)
	}
	return out
}

func trimBlank(lines []line) []line {
	for len(lines) > 0 && lines[0].Text == "" {
		lines = lines[1:]
	}
	for len(lines) > 0 && lines[len(lines)-1].Text == "" {
		lines = lines[:len(lines)-1]
	}
	return lines
}

// failedSection returns the lines of the step that failed an Actions job, or all lines of another log.
// A step with continue-on-error is also marked as failed, but the job's message does not name it.
func failedSection(lines []line, message string) []line {
	section, start := lines, 0
	for i, l := range lines {
		if strings.HasPrefix(l.Text, "::step::") {
			start = i
		}
		if !strings.HasPrefix(l.Text, "::endstep::failed") || i <= start+1 {
			continue
		}
		section = lines[start:i]
		if strings.Contains(message, strconv.Quote(strings.TrimPrefix(lines[start].Text, "::step::"))) {
			break
		}
	}
	return section
}

func isMarker(l line) bool {
	markers := []string{"::group::", "::endgroup::", "::step::", "::endstep::", "##[group]", "##[endgroup]"}
	return slices.ContainsFunc(markers, func(marker string) bool { return strings.HasPrefix(l.Text, marker) })
}
