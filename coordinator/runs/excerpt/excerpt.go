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
	endLines    = 4 // of the output, added to an error that may be unrelated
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
	// AfterGap is set if other than empty lines are omitted before it.
	AfterGap bool
}

// Excerpt is a part of a log. It is the zero value for a log without text.
type Excerpt struct {
	Lines []Line
	// Line is the number of the line with the error if Matched is set, and otherwise that of the last line.
	Line    int64
	Matched bool
}

// Text returns the lines, with a mark where output is omitted.
func (e Excerpt) Text() string {
	var lines []string
	for _, l := range e.Lines {
		if l.AfterGap {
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
	lines := failedScript(plainLines(records))
	if !ending.Interrupted {
		lines = failedSection(lines, ending.Message)
	}
	lines = slices.DeleteFunc(lines, func(l line) bool { return l.content == "" || isMarker(l) })
	if len(lines) == 0 {
		return Excerpt{}
	}
	s := selection{lines: lines}
	last := len(lines) - 1
	if ending.Interrupted {
		s.take(s.last(maxLines, 0, len(lines), anyLine)...)
		return Excerpt{Lines: s.export(), Line: lines[last].Number}
	}
	classifyAll(lines)
	at, found := findCause(lines)
	if found == ordinary {
		at = last
	}
	if found > summary {
		s.takeReport(at)
	} else {
		s.takeUnrecognized(at)
	}
	return Excerpt{Lines: s.export(), Line: lines[at].Number, Matched: found != ordinary}
}

// failedScript returns the output of a step's command or that of its after script, whichever has failed the step.
func failedScript(lines []line) []line {
	start := slices.IndexFunc(lines, func(l line) bool { return strings.Contains(l.Text, "slipway: running after (exit code ") })
	switch {
	case start < 0:
		return lines
	case !strings.HasSuffix(lines[start].Text, " 0)"):
		// The command's last errors are in another stream, and can arrive late. They are shown, but not chosen.
		end := min(len(lines), start+endLines)
		for i := start; i < end; i++ {
			lines[i].system = true
		}
		return lines[:end]
	case slices.ContainsFunc(lines[start:], func(l line) bool { return strings.Contains(l.Text, "slipway: after failed") }):
		return lines[start:]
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
