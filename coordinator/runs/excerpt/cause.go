package excerpt

import (
	"slices"
	"strings"
)

// findCause returns the line of the best kind. Of diagnostics and tests it takes the first, because later ones
// often follow from it. Of other errors it takes the start of the last burst, because the command survived earlier ones.
func findCause(lines []line) (int, kind) {
	first, latest := map[kind]int{}, map[kind]int{}
	// A long stack trace does not separate an error from the next.
	position, latestPosition := 0, map[kind]int{}
	var failures []int
	lastPass := map[string]int{}
	for i, l := range lines {
		k := l.kind
		if k == passed { // tests of error handling print errors
			delete(first, message)
			lastPass[testName(l.content)] = i
		}
		if k == verdict {
			failures = append(failures, i)
		}
		_, seen := first[k]
		newBurst := k <= message && position-latestPosition[k] > linesAfter
		if !seen || newBurst {
			first[k] = i
		}
		latest[k] = i
		latestPosition[k] = position
		if informs(l) {
			position++
		}
	}
	for _, at := range failures { // prefer a test that did not pass on a retry
		name := testName(lines[at].content)
		if name == "" || lastPass[name] <= at {
			first[verdict] = at
			break
		}
	}
	for k := assertion; k >= summary; k-- {
		at, found := first[k]
		if !found {
			continue
		}
		end, summarized := first[summary]
		if k == message && summarized && end-latest[message] > maxTrace {
			continue
		}
		if isPytestError(lines[at]) {
			return lastException(lines, at), k
		}
		return goTestMessage(lines, at), k
	}
	return 0, ordinary
}

// lastException returns the last of the chained exceptions that pytest shows from a line on. That one has failed the test.
func lastException(lines []line, at int) int {
	for i := at + 1; i < len(lines) && !pytestEnd.MatchString(lines[i].content); i++ {
		if isPytestError(lines[i]) && !isPytestError(lines[i-1]) && lines[i-1].content != "E" {
			at = i
		}
	}
	return at
}

// testName returns the name in a test's result, without its number and duration, or "" for an unknown format.
func testName(content string) string {
	for _, mark := range []string{"--- PASS: ", "--- FAIL: ", "PASS ", "FAIL ", "ok ", "not ok ", "✓ ", "✔ ", "✗ ", "✕ ", "✘ ", "✖ "} {
		rest, ok := strings.CutPrefix(content, mark)
		if ok {
			name, _, _ := strings.Cut(strings.TrimLeft(rest, "0123456789 -"), " (")
			return name
		}
	}
	return ""
}

// maxTrace is how many lines, such as a stack trace, may separate an error from the summary that it caused.
const maxTrace = 200

// goTestMessage returns the last message of the Go test that fails at a line, or else that line.
// With -v, messages precede the verdict, and the output of other tests and subtests can lie between them.
func goTestMessage(lines []line, at int) int {
	name, ok := failedGoTest(lines[at].content)
	if !ok {
		return at
	}
	for _, l := range lines[at+1:] {
		content := l.content
		if strings.HasPrefix(content, "panic: ") {
			return at
		}
		if !strings.HasPrefix(content, "--- ") {
			break
		}
		subtest, failed := failedGoTest(content)
		if failed && strings.HasPrefix(subtest, name+"/") {
			name = subtest
		}
	}
	logged := at
	for i, l := range slices.Backward(lines[:at]) {
		content := l.content
		if logged == at && testLog.MatchString(content) {
			logged = i
		}
		if !strings.HasPrefix(content, "=== ") {
			continue
		}
		complete := logged != at || strings.HasPrefix(content, "=== RUN")
		if complete && strings.HasSuffix(content, " "+name) {
			return logged
		}
		logged = at
	}
	return at
}

func failedGoTest(content string) (name string, ok bool) {
	rest, ok := strings.CutPrefix(content, "--- FAIL: ")
	name, _, _ = strings.Cut(rest, " ")
	return name, ok
}
