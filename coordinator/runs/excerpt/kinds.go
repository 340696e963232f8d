package excerpt

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// kind is what a line reports. From summary on, a higher kind is better evidence of a failure's cause.
type kind int

const (
	ordinary kind = iota
	passed
	survived   // a wrapper reports that nothing before it has failed it
	chatter    // progress, a warning, or the advice that a tool adds to every failure
	frame      // of a stack trace
	mention    // it has a position or a word for a failure, but no known form
	summary    // a wrapper reports that something before it failed
	message    // an error that a program may also print and survive
	diagnostic // a compiler or linter names a position, or a build tool says why it has stopped
	verdict    // a test runner names a failed test
	assertion  // a test runner begins the details of a failed test
)

func anyOf(patterns ...string) *lazyregexp.Regexp {
	return lazyregexp.New(`^(?:` + strings.Join(patterns, "|") + `)`)
}

// resultColumn matches the name of a test that its result follows.
const resultColumn = `.*(?:  |\t|\.\. ?)`

// rules are tried in order. They match the form of a line, never a word in it, which may be in the name of a passing test.
// The patterns in worded are slow, and are tried only for a line that has one of failureWords.
var rules = []struct {
	kind            kind
	pattern, worded *lazyregexp.Regexp
}{
	{
		kind:    passed,
		pattern: anyOf(`--- (?:PASS|SKIP): `, `(?:ok|PASS|PASSED|XFAIL):?(?:\s|$)`, `[✓✔√] `, `\[ +OK \]`, `\S+::\S.* (?:PASSED|XFAIL)\b`, `test.* \.\.\. ok$`),
		worded:  anyOf(`.*(?: PASSED|\.\. ?ok| Passed +[\d.]+ sec)$`, resultColumn+`(?:OK|PASS)(?: \(.*\))?$`),
	},
	{kind: ordinary, pattern: anyOf(`(?:> *)?\d+ ?\|`)}, // a listing
	{kind: survived, pattern: anyOf(`g?make(?:\[\d+\])?: .*\(ignored\)$`, `Step \d+/\d+ : `)},
	{
		kind: chatter,
		pattern: anyOf(
			`(?:not ok|✖) .*# (?i:todo|skip)`, `# Subtest: `, `=== [A-Z]{3,5} `, `● (?:Console$|\w+ Warning|\S+\.service )`, `_+ (?:summary|coverage:) `,
			`(?:\S+ +)?\[?(?i:warning|warn)\b`, `npm notice`, `--?\w[\w-]*[ ,].* {2}\S`,
			`g?make(?:\[\d+\])?: (?:Leaving|Entering)`, `(?:\[INFO\] )?(?:Download(?:ing|ed)|Compiling|Collecting) `, `\[(?:INFO|ERROR)\][ -]*$`,
			`\[ERROR\] +(?:To see the full|Re-run Maven|For more information|(?:-> )?\[Help|After correcting|mvn )`, `> (?:Run with|Get more help)`,
			`(?:Linux \d|argv "|(?:node|npm) +v\d|A complete log of|\S+debug(?:-\d)?\.log$|This is probably not a problem)`, `(?:duration_ms|failureType): `,
		),
	},
	{
		kind:    frame,
		pattern: anyOf(`(?:(?:\[error\]|\[ERROR\]|#)\s+)?at \S.*(?:[)\]]|:\d+)(?: \{)?$`, `File ".*", line \d`, `(?:from |# )?\S+:\d+:in [^:]*$`, `\.\.\. \d+ more$`, `.{0,60}\(?node:\S+:\d+\)?$`),
	},
	{
		kind: summary,
		pattern: anyOf(
			`g?make(?:\[\d+\])?: \*\*\* (?:\[|Waiting)`, `FAIL$`, `FAIL\t`, `FAILED(?: \(|:)`, `✖ (?:\d+ problem|failing tests)`,
			`(?i:error):? .*exit(?:ed with)? (?:code|status)`, `error: (?:[Cc]ould not compile|aborting due|test failed|build failed)`,
			`ERROR: (?:failed to (?:solve|build)|Build did NOT|".*" exited with)`, `collect2: error`, `(?:\[INFO\] )?BUILD FAIL`, `FAILURE: Build`,
			`ninja: build stopped`, `(?:code )?ELIFECYCLE`, `Lifecycle script `, `Test failed\. +See above`, `The command .* returned a non-zero`,
			`Tests?(?: Suites| Files)?:? +\d+ failed`, `=+ (?:short test summary|\d+ (?:failed|error))`, `> Task \S+ FAILED`,
		),
	},
	{
		kind: assertion,
		pattern: anyOf(
			`E {3,}\S`, `(?:FAIL|ERROR): \w+ \([\w.]+\)`, `● [^.]`, `---- .+ stdout ----`, `Failure/Error:`, `\d+ failing$`, `\d+\) .* › `,
			`FAIL +\S.* (?:> |\[ )`, `There (?:was|were) \d+ (?:failure|error)s?:`, `(?:\d+\) )?Failure:$`, `\d+\) (?:Error:$|(?:doc)?test .*\(\S+\)$)`, `Failures:$`,
		),
	},
	{
		kind: verdict,
		pattern: anyOf(
			`--- FAIL: `, `not ok\b`, `[✗✕✘✖×] `, `FAIL(?:ED)?:? +\S`, `\[ *FAIL(?:ED)? *\]`, `# +Failed test`, `\[-\] `,
			`_{3,} \S.* _{3,}$`, `Failed \S+ \[`, `Fail(?:ing|ed) tests:`, `\[ +ERROR +\]`, `Test Failed: `,
		),
		worded: anyOf(`.*(?:<<< (?:FAILURE|ERROR)!|\*\*\* ?(?:FAILED|Failed)|(?: > |::|\.\.\. ).*FAILED$|\[FAIL\]$|Dubious, test)`, `\S+:\d+: (?:Failure|FAILED:)$`, resultColumn+`\[?FAIL(?:ED)?\]?(?: \(.*\)| in \S+)?$`, `.*\.{4}Failed$`),
	},
	{
		kind: diagnostic,
		pattern: anyOf(
			`\S+\.(?:go|pyi?|[jt]sx?|rb):\d+:\d+: `, `\d+:\d+ +(?:error|✖) `, `error\[\w+\]: `, `error TS\d+`, `\[ERROR\] \S+:\[\d+,\d+\]`, `\[error\] \S+:\d+:`, `e: \S+\.kts?:`,
			`ERROR in \S`, `CMake Error`, `configure: error`, `\* What went wrong`, `g?make(?:\[\d+\])?: \*\*\* `, `\S*❌ +\S+:\d`,
		),
		worded: anyOf(`\S+(?::\d+|\(\d+,\d+\)):? (?:- )?(?i:fatal |syntax )?(?i:error)\b`, `.*: (?:undefined reference to|multiple definition of) `, `.*ERROR: \w+Sanitizer`),
	},
	{
		kind: message,
		pattern: anyOf(
			`(?:│ )?(?i:panic|fatal|fatal error|error)(?:: |:$)`, `(?:ERROR|FATAL|[Ee]rror|\[(?:ERROR|error)\]|E:) +\S`, `::error`, `##\[error\]`,
			`Exception in thread `, `PHP (?:Fatal|Parse) error`, `thread '.*panicked at `, `\*\* \(`, `Caused by:`, `rake aborted!`, `Jest: `,
			`\S+: (?:line )?\d+: \S`, // a shell's own error
			`code E[A-Z\d]+$`,
		),
		worded: anyOf(
			`(?:# |Uncaught )?[\w.:]*(?:Error|Exception)(?: \[\w+\])?(?:: |:?$)`, `\S+: (?:fatal )?error\b`,
			`\S+: .*(?:not found|Permission denied|No such file or directory)$`, `.*(?:Segmentation fault|: Assertion .* failed)`,
			`(?:COPY|ADD) failed: `, `Missing script: `,
		),
	},
	{kind: mention, pattern: anyOf(`\S+\.\w+:\d+(?::\d+)?:? +\S`, `diff (?:--git|-u)`, `Diff in `, `(?i:would reformat)`)},
}

var failureWords = []string{
	"error", "fail", "fatal", "exception", "panic", "abort", "assert", "expected", "cannot", "can't", "could not", "couldn't", "unable to",
	"not found", "no such", "denied", "refused", "invalid", "missing", "undefined", "unknown", "timed out", "conflict", "mismatch",
	"does not", "dubious", "multiple definition", "segmentation", "killed", "illegal", "unrecognized", "not defined", "nothing provides",
}

var (
	// testLog matches what a Go test logs, whether it passes or fails.
	testLog = lazyregexp.New(`^\w+\.go:\d+:(?: |$)`)
	usage   = anyOf(`(?i:usage|synopsis)(?::| of )`)
	// harmless matches a count of zero, and flags and file names such as -Werror and errors.c.
	harmless = lazyregexp.New(`\b(?:0|no) (?:errors?|fail\w*)|(?:errors?|fail\w*)[:=]? *0\b|\S*(?:\w[/_.-]\w|-w|--)\S*`)
)

func hasFailureWord(lower string) bool {
	return slices.ContainsFunc(failureWords, func(word string) bool { return strings.Contains(lower, word) })
}

func classify(content string) kind {
	if testLog.MatchString(content) {
		return message
	}
	if content == "WARNING: DATA RACE" {
		return assertion
	}
	lower := strings.ToLower(content)
	worded := hasFailureWord(lower)
	for _, rule := range rules {
		if rule.pattern.MatchString(content) {
			return rule.kind
		}
		if worded && rule.worded != nil && rule.worded.MatchString(content) {
			return rule.kind
		}
	}
	if worded && hasFailureWord(harmless.ReplaceAllString(lower, "")) {
		return mention
	}
	return ordinary
}

// classifyAll sets the kind of each line of the step's output, and then corrects those that their neighbors explain.
func classifyAll(lines []line) {
	for i := range lines {
		l := &lines[i]
		if !l.system {
			l.kind = classify(l.content)
		}
		if i == 0 {
			continue
		}
		previous := &lines[i-1]
		inTraceback := previous.kind == frame && previous.traceback
		l.traceback = l.kind == frame && strings.HasPrefix(l.content, `File "`)
		switch {
		case inTraceback && l.indent > 0 && l.indent >= previous.indent && l.kind < summary: // a frame's source
			l.kind = frame
			l.traceback = true
		case inTraceback && !l.traceback && !l.system: // Python's exceptions have any name
			l.kind = max(l.kind, message)
		case previous.kind == ordinary && usage.MatchString(l.content): // a program says what is wrong before its usage
			previous.kind = mention
		case previous.kind == message && strings.HasPrefix(l.content, "--> "): // Rust names the position on the next line
			previous.kind = diagnostic
		}
	}
	forgetSurvived(lines)
}

// forgetSurvived demotes the errors of commands that make has ignored, and of the steps of an image build that have passed.
func forgetSurvived(lines []line) {
	ignored := false
	done := map[string]bool{}
	for i := range slices.Backward(lines) {
		l := &lines[i]
		buildStep, _, _ := strings.Cut(l.Text, " ")
		switch {
		case l.kind == survived:
			ignored = true
		case l.kind == summary && strings.Contains(l.content, "*** ["): // make -k continues after a failure
			ignored = false
		case strings.HasPrefix(buildStep, "#") && strings.HasPrefix(l.content, "DONE "):
			done[buildStep] = true
		}
		if l.kind >= mention && (ignored || done[buildStep]) {
			l.kind = ordinary
		}
	}
}
