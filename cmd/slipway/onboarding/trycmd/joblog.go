package trycmd

import (
	"regexp"
	"slices"
	"strings"
)

const (
	// maxFailureLines is the length of the longest log that a failed job prints in full.
	maxFailureLines = 200
	maxHeldLines    = 2000
)

// gitCommand matches the line with which an action echoes a call of git.
var gitCommand = regexp.MustCompile(`^\[command\](\S*/)?git `)

// jobLog turns the lines of an attempt's log into text for a person. It replaces the markers of steps and groups.
// An action's call of git, of which actions/checkout has many, and the rest of its group appear only if the step fails.
type jobLog struct {
	// last is the latest line that says what the job is doing.
	last string
	// current has the lines of the current step, or of the log so far if it has no steps. failed has those of the failed steps.
	current, failed section
	// holding is set for the rest of a group that has called git.
	inGroup, holding bool
	held             []string
}

// section is the end of a part of the log.
type section struct {
	lines []string
	cut   bool
}

func (s *section) add(lines ...string) {
	s.lines = append(s.lines, lines...)
	excess := len(s.lines) - maxFailureLines
	if excess > 0 {
		s.lines, s.cut = s.lines[excess:], true
	}
}

// add takes the next line, and returns the lines to print now.
func (l *jobLog) add(line string) []string {
	title, beginsStep := strings.CutPrefix(line, "::step::")
	result, endsStep := strings.CutPrefix(line, "::endstep::")
	switch {
	case beginsStep:
		l.current, line = section{}, "--- "+title
	case endsStep:
		return l.endStep(strings.HasPrefix(result, "passed") || strings.HasPrefix(result, "skipped"))
	case strings.HasPrefix(line, "::endgroup::"), strings.HasPrefix(line, "##[endgroup]"):
		l.inGroup, l.holding = false, false
		return nil
	case strings.HasPrefix(line, "::group::"), strings.HasPrefix(line, "##[group]"):
		l.inGroup, l.holding = true, false
	}
	holds := l.holding || gitCommand.MatchString(line)
	l.holding = holds && l.inGroup
	for _, marker := range []string{"::group::", "##[group]", "[command]"} {
		line = strings.TrimPrefix(line, marker)
	}
	l.current.add(line)
	if holds {
		l.held = append(l.held[max(0, len(l.held)-maxHeldLines+1):], line)
		return nil
	}
	if strings.TrimSpace(line) != "" {
		l.last = strings.TrimPrefix(line, "--- ")
	}
	return []string{line}
}

// endStep returns the held lines of a step that has not passed.
func (l *jobLog) endStep(passed bool) (held []string) {
	if !passed {
		held = l.held
		l.failed.add(l.current.lines...)
		l.failed.cut = l.failed.cut || l.current.cut
	}
	l.current, l.held = section{}, nil
	l.inGroup, l.holding = false, false
	return held
}

// mentions reports whether the log of the failure has the last part of a message.
func (l *jobLog) mentions(message string) bool {
	_, cause, hasParts := strings.CutLast(message, ": ")
	if !hasParts {
		cause = message
	}
	return slices.ContainsFunc(l.failed.lines, func(line string) bool { return strings.Contains(line, cause) })
}
