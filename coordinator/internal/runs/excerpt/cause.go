package excerpt

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/internal/base/lazyregexp"
)

// kind is what a line reports. From summary on, a higher kind is better evidence of a failure's cause.
type kind int

const (
	ordinary kind = iota
	passed
	summary    // a wrapper reports that something before it failed
	message    // an error that a program may also print and survive
	diagnostic // a compiler or linter names a position
	verdict    // a test runner names a failed test
	assertion  // a test runner begins the details of a failed test
)

func anyOf(patterns ...string) *lazyregexp.Regexp {
	return lazyregexp.New(`^(?:` + strings.Join(patterns, "|") + `)`)
}

// rules are tried in order. They match the form of a line, never a word in it, which may be in the name of a passing test.
var rules = []struct {
	kind    kind
	pattern *lazyregexp.Regexp
}{
	{passed, anyOf(`--- (?:PASS|SKIP): `, `(?:ok|PASS|PASSED|XFAIL)(?:\s|$)`, `[✓✔√] `, `\[ +OK \]`, `\S+::\S.* (?:PASSED|XFAIL)\b`, `test.* \.\.\. ok$`)},
	{ordinary, anyOf(`(?:not ok|✖) .*# (?i:todo|skip)`, `# Subtest: `, `=== `, `● Console`, `(?:\S+ )?(?i:warning|warn|note)\b`)},
	{summary, anyOf(
		`g?make(?:\[\d+\])?: \*\*\*`, `npm (?:ERR!|error) `, `FAIL$`, `FAIL\t`, `FAILED(?: \(|:)`, `✖ (?:\d+ problem|failing tests)`,
		`(?i:error):? .*exit(?:ed with)? (?:code|status)`, `error: (?:could not compile|aborting due|test failed)`,
		`ERROR: failed to (?:solve|build)`, `collect2: error`, `BUILD FAILED`,
	)},
	{assertion, anyOf(`E {3,}\S`, `(?:FAIL|ERROR): \w+ \([\w.]+\)`, `● .* › `, `---- \S+ stdout ----`, `Failure/Error: `, `\d+ failing$`, `\d+\) .* › `)},
	{verdict, anyOf(`--- FAIL: `, `not ok\b`, `[✗✕✘✖×] `, `FAIL(?:ED)?:? +\S`, `\[ +FAILED +\]`, `# +Failed test`, `\[ERROR\] .*<<< (?:FAILURE|ERROR)!`)},
	{diagnostic, anyOf(
		`\S+(?::\d+|\(\d+,\d+\)):? (?:- )?(?:fatal )?error\b`, `\S+\.(?:go|py):\d+:\d+: `, `\d+:\d+ +error `, `error\[\w+\]: `, `error TS\d+`,
		`\[ERROR\] \S+:\[\d+,\d+\]`, `\S+: undefined reference to `,
	)},
	{message, anyOf(
		`(?:│ )?(?i:panic|fatal|fatal error|error): `, `(?:ERROR|FATAL|\[ERROR\]|E:) +\S`, `::error`, `##\[error\]`,
		`[\w.]*(?:Error|Exception)(?: \[\w+\])?(?:: |$)`, `Exception in thread `, `thread '.*panicked at `, `\S+: (?:fatal )?error: `,
		`\S+: .*(?:not found|Permission denied|No such file or directory)$`,
	)},
}

// testLog matches what a Go test logs, whether it passes or fails.
var testLog = lazyregexp.New(`^\w+\.go:\d+:(?: |$)`)

func classify(content string) kind {
	if testLog.MatchString(content) {
		return message
	}
	for _, rule := range rules {
		if rule.pattern.MatchString(content) {
			return rule.kind
		}
	}
	return ordinary
}

// findCause returns the line of the best kind. Of diagnostics and tests it takes the first, because later ones
// often follow from it. Of other errors it takes the start of the last burst, because the command survived earlier ones.
func findCause(lines []line) (int, kind) {
	first, latest := map[kind]int{}, map[kind]int{}
	var failures []int
	lastPass := map[string]int{}
	for i, l := range lines {
		if l.system {
			continue
		}
		k := classify(l.content())
		if k == passed { // tests of error handling print errors
			delete(first, message)
			lastPass[testName(l.content())] = i
		}
		if k == verdict {
			failures = append(failures, i)
		}
		_, seen := first[k]
		newBurst := k <= message && i-latest[k] > linesAfter
		if !seen || newBurst {
			first[k] = i
		}
		latest[k] = i
	}
	for _, at := range failures { // prefer a test that did not pass on a retry
		name := testName(lines[at].content())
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
		return goTestMessage(lines, at), k
	}
	return 0, ordinary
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
	name, ok := failedGoTest(lines[at].content())
	if !ok {
		return at
	}
	for _, l := range lines[at+1:] {
		content := l.content()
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
		content := l.content()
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
