package excerpt

import "strings"

var (
	// pytestTitle begins the section of a failed test, and pytestEnd ends its traceback.
	pytestTitle = anyOf(`_+ [^_].* _+$`)
	pytestEnd   = anyOf(`_+ [^_].* _+$`, `-+ Captured `, `==+ `)
	// reportEnd matches pytest's next section, and the next test in TAP.
	reportEnd = anyOf(`_+ [^_].* _+$`, `==+ \w.* ==+$`, `# Subtest: `)
	// comparison matches a value that a test has compared, a line of a diff, or the marked line of a listing.
	comparison = anyOf(`(?i:expected|received|actual|got|want|left|right|peer)\b`, `.*\b(?:got|want|required from here)\b`, `[-+>] +\S`)
	// library matches the frames of runtimes, test runners and dependencies.
	library = anyOf(`.*(?:node:|node_modules|-packages/|/lib/python|<frozen |<anonymous>\)|/gems/|/rustc/|[ /](?:java|jdk|sun|org\.(?:junit|gradle|apache))\.)`)
)

func anyLine(line) bool { return true }

func informs(l line) bool { return l.kind == ordinary || l.kind >= mention }

func isError(l line) bool { return l.kind >= message }

func complains(l line) bool { return l.kind == mention || isError(l) }

func explains(l line) bool {
	if comparison.MatchString(l.content) {
		return true
	}
	if testLog.MatchString(l.content) { // Go prints a failure like any other message
		return hasFailureWord(strings.ToLower(l.content))
	}
	return complains(l)
}

// shouts reports whether a line has a word for a failure in capitals, as the results of most test runners do.
func shouts(l line) bool {
	return complains(l) && (strings.Contains(l.content, "FAIL") || strings.Contains(l.content, "ERROR"))
}

func isWarning(l line) bool {
	return l.kind == chatter && strings.Contains(strings.ToLower(l.content), "warn")
}

func isOwnFrame(l line) bool { return l.kind == frame && !library.MatchString(l.content) }

func isPytestError(l line) bool { return l.kind == assertion && strings.HasPrefix(l.content, "E ") }

// reportAround returns the range of lines in which a tool reports the failure at a line.
// The report ends where the tool turns to another test, or a wrapper takes over.
func reportAround(lines []line, at int) (from, to int) {
	separates := func(l line) bool { return l.kind == passed || l.kind == survived }
	from = at
	for from > max(0, at-maxTrace) && !separates(lines[from-1]) && !pytestTitle.MatchString(lines[from].content) {
		from--
	}
	for to = at + 1; to < min(len(lines), at+maxTrace); to++ {
		l := lines[to]
		// The details of a failure can have headings of their own.
		next := l.kind >= verdict && l.kind >= lines[at].kind && l.indent <= lines[at].indent && to > at+2 && !isPytestError(l)
		warns := lines[at].kind == diagnostic && isWarning(l)
		if separates(l) || next || warns || l.kind == summary || reportEnd.MatchString(l.content) {
			break
		}
	}
	return from, to
}

// takeReport selects the report of the failure at a line. Of one that does not fit, it keeps the beginning, the lines that
// explain the failure, and the project's own frames. The choice of the failure can be wrong, so the log's last errors come next.
func (s *selection) takeReport(at int) {
	from, to := reportAround(s.lines, at)
	found := s.lines[at].kind
	s.take(at)
	s.take(s.first(3, at+1, to, informs)...)
	s.take(s.last(2, max(from, at-3), at, anyLine)...)
	if pytestTitle.MatchString(s.lines[from].content) {
		s.take(from)
		s.take(s.first(1, from, at, isPytestError)...) // the first of chained exceptions
	}
	if found == diagnostic && s.lines[at].indent > 0 { // a linter names the file above its findings
		s.take(s.last(1, from, at, func(l line) bool { return l.indent == 0 })...)
	}
	s.take(s.first(2, at+1, to, isError)...)
	s.take(s.first(5, at+1, to, explains)...)
	s.take(s.last(1, at+1, to, isError)...) // the root of nested exceptions
	s.take(s.first(1, at+1, to, isOwnFrame)...)
	if found <= verdict { // the output of a test or command can precede its result
		s.take(s.last(2, from, at, isError)...)
		s.take(s.last(1, from, at, explains)...)
	}
	if found == message {
		s.take(s.last(2, from, at, isOwnFrame)...)
	}
	s.take(s.last(1, from-1, from, func(l line) bool { return strings.HasPrefix(l.content, "Step ") })...)
	if found == verdict { // a crash or a compiler's error can be why tests fail
		for _, i := range s.first(1, 0, len(s.lines), func(l line) bool { return l.kind == diagnostic }) {
			s.take(s.first(3, i, i+3, informs)...)
		}
	}
	s.takeEnding(at)
	s.take(s.first(linesAfter, at+1, to, informs)...)
	s.take(s.first(1, to, to+1, func(l line) bool { return l.kind == summary })...)
	if found < assertion || isPytestError(s.lines[at]) {
		s.take(s.last(linesBefore, from, at, informs)...)
	}
	for _, other := range s.first(maxLines, to, len(s.lines), func(l line) bool { return l.kind >= max(found, diagnostic) }) {
		_, end := reportAround(s.lines, other)
		s.take(s.first(3, other, end, informs)...)
	}
	if found < diagnostic && !testLog.MatchString(s.lines[at].content) {
		s.takeComplaints(at, shouts)
		s.takeComplaints(at, isError)
		s.takeComplaints(at, complains)
		s.take(s.last(linesAfter, from, at, informs)...)
	}
}

// takeEnding selects how the output ends after the failure at a line, as far as no passing test follows.
func (s *selection) takeEnding(at int) {
	from, to := at+1, len(s.lines)
	for _, pass := range s.last(1, from, to, func(l line) bool { return l.kind == passed }) {
		from = pass + 1
	}
	if s.lines[at].kind == assertion { // little doubt remains
		s.take(s.last(1, from, to, isError)...)
		return
	}
	s.take(s.last(1, from, to, isError)...)
	s.take(s.last(2, from, to, complains)...)
	s.take(s.last(endLines, from, to, informs)...)
}

// takeUnrecognized selects the output that ends at a line, and the last complaints in it. No tool has reported a failure in a known form.
func (s *selection) takeUnrecognized(end int) {
	s.take(end)
	s.take(s.last(endLines, 0, end, anyLine)...)
	s.take(s.last(2*endLines, 0, end, informs)...)
	s.take(s.last(2, 0, end, complains)...)
	s.takeComplaints(end, shouts)
	s.takeComplaints(end, complains)
	s.takeEnding(end)
	s.take(s.last(endLines, 0, end, isWarning)...) // a strict linter fails for these
	s.take(s.last(maxLines, 0, end, func(l line) bool { return l.kind != frame })...)
}

// takeComplaints selects the last few different wanted lines before a line, and the first, each with the one after it.
func (s *selection) takeComplaints(end int, wanted func(line) bool) {
	seen := map[string]bool{}
	fresh := func(l line) bool {
		if !wanted(l) || seen[l.content] {
			return false
		}
		seen[l.content] = true
		return true
	}
	found := s.last(endLines, 0, end, fresh)
	found = append(found, s.first(1, max(0, end-maxTrace), end, fresh)...)
	s.take(found...)
	for _, i := range found {
		s.take(s.first(1, i+1, i+2, informs)...)
	}
}
