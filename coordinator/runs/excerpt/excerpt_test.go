package excerpt

import (
	"cmp"
	"os"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// recordsOf reads a record from each line. A final backslash makes it partial, and a leading "2>" selects another stream.
func recordsOf(log string) (records []Record) {
	for i, text := range strings.Split(log, "\n") {
		r := Record{Number: int64(i + 1)}
		text, r.Partial = strings.CutSuffix(text, `\`)
		text, other := strings.CutPrefix(text, "2>")
		if other {
			r.Stream = 1
		}
		r.Data = []byte(text)
		records = append(records, r)
	}
	return records
}

func picked(e Excerpt) string {
	for _, l := range e.Lines {
		if l.Number == e.Line {
			return l.Text
		}
	}
	return ""
}

// The files are the output of the tools on small programs.
func TestOutputOfTools(t *testing.T) {
	noise := strings.Repeat("cleaning up\n", 150)
	for name, want := range map[string]struct{ line, nearby string }{
		"go-test":      {"total = 41, want 42", "--- FAIL: TestTotal/tax"},
		"go-build":     {"undefined: missing", "# shop/b"},
		"go-panic":     {"--- FAIL: TestMap", "p_test.go:2"},
		"node-tap":     {"not ok 3 - adds tax", "41 !== 42"},
		"node-spec":    {"✖ adds tax", "41 !== 42"},
		"tsc":          {"x.ts:1:7 - error TS2322", "const n"},
		"eslint":       {"'foo' is not defined", "e.js"},
		"pytest":       {"E       AssertionError", "T.test_total"},
		"unittest":     {"FAIL: test_total", "41 != 42"},
		"make-gcc":     {"m.c:2:19: error", "return total"},
		"cargo-test":   {"---- total stdout", "left: 41"},
		"docker-build": {"frobnicate: not found", "Step 2/2"},
	} {
		data, err := os.ReadFile("testdata/" + name + ".txt")
		if err != nil {
			t.Fatal(err)
		}
		for _, label := range []string{"", "#7 0.312 ", "web:test: ", "app-1  | "} {
			e := Pick(recordsOf(noise+strings.ReplaceAll("\n"+string(data), "\n", "\n"+label)+noise), Ending{})
			if !e.Matched || !strings.Contains(picked(e), want.line) || !strings.Contains(e.Text(), want.nearby) {
				t.Errorf("%s with the label %q: picked %q in\n%s", name, label, picked(e), e.Text())
			}
		}
	}
}

func TestPick(t *testing.T) {
	const event = `{"Time":"2026-01-02T03:04:05Z","Action":"output","Test":"TestA","Output":"--- FAIL: TestA (0.00s)\n"}`
	filler := strings.Repeat("working\n", 60)
	for name, c := range map[string]struct {
		log, want            string
		matched, interrupted bool
	}{
		"no output":           {},
		"go test -json":       {log: event + "\n" + filler, want: event, matched: true},
		"names of tests":      {log: "ok 1 - Error: x\n--- PASS: TestError (0s)\n✓ error: y\n0 errors\nbye", want: "bye"},
		"an expected error":   {log: "Error: refused\nok 1 - reconnects\ncoverage is too low", want: "coverage is too low"},
		"a survived error":    {log: "error: retrying\n" + filler + "sh: 1: gcc: not found", want: "sh: 1: gcc: not found", matched: true},
		"a pass on retry":     {log: "--- FAIL: TestA (1s)\n--- PASS: TestA (2s)\n--- FAIL: TestB (1s)", want: "--- FAIL: TestB (1s)", matched: true},
		"a shared name":       {log: "not ok 1 - works\nok 2 - works", want: "not ok 1 - works", matched: true},
		"a timeout":           {log: "not ok 1\n" + filler + "waiting for db", want: "waiting for db", interrupted: true},
		"only a summary":      {log: "odd\nmake: *** [all] Error 2", want: "make: *** [all] Error 2", matched: true},
		"a progress bar":      {log: "10%\r\\\n50%\r\x1b[31merror\x1b[0m: \x1b]8;;http://x\afull\r", want: "error: full", matched: true},
		"a line in parts":     {log: "not \\\n2>noise\nok 1 - ***", want: "not ok 1 - ***", matched: true},
		"an unfinished line":  {log: "one\ntwo\\", want: "two"},
		"a very long line":    {log: "error: " + strings.Repeat("x", 1<<20), want: "error: " + strings.Repeat("x", maxLine-7) + "…", matched: true},
		"the failed job step": {log: "::step::a\nnot ok 1\n::endstep::failed in 1s\n::step::b\nodd\n::endstep::failed in 1s\n::step::c\nError: post\n::endstep::failed", want: "odd"},
		"parallel Go tests": {
			log:  "=== RUN   TestA\n=== NAME  TestA\n    a_test.go:1: wrong\n=== NAME  TestB\n    b_test.go:2: fine\n" + filler + "--- FAIL: TestA (1s)",
			want: "    a_test.go:1: wrong", matched: true,
		},
	} {
		e := Pick(recordsOf(c.log), Ending{Interrupted: c.interrupted, Message: `step "b" failed`})
		if picked(e) != c.want || e.Matched != c.matched {
			t.Errorf("%s: picked %q, matched %t", name, picked(e), e.Matched)
		}
	}
}

// In each log, ~ stands for more lines than an excerpt has.
func TestReportIsFollowedToItsCause(t *testing.T) {
	for name, c := range map[string]struct{ log, filler, want, without string }{
		"Jest outside describe":  {log: "FAIL a.js\n  ● Console\n~  ● adds tax\n\n    Received: 41\n~", want: "adds tax|Received: 41"},
		"a long diff":            {log: "  ● cart\n~    +   price: 77\n~    at f (node_modules/x.js:1:1)\n    at g (a.js:2:3)\n~", want: "77|a.js:2", without: "node_modules"},
		"output before a result": {log: "ok 1\n# Error: Cannot find module 'x'\n~not ok 2 - b.js\n~", want: "module 'x'|not ok 2"},
		"npm's peers":            {log: "npm error code ERESOLVE\n~npm error peer react@18 from dom\n~", filler: "npm error   node_modules/x", want: "react@18"},
		"chained in pytest":      {log: "___ test_a ___\n~E   KeyError\n~E   OSError\n~E   Halt: last\n~", want: "test_a|KeyError|Halt: last"},
		"any Python exception":   {log: "~app.Halt: schema 7\n" + strings.Repeat("closing\n", 40), filler: "  File \"a.py\", line 1, in f\n    f()", want: "schema 7"},
		"nested in Java":         {log: "java.lang.RuntimeException: a\n~Caused by: b\n~Caused by: root\n~", filler: "\tat A.f(A.java:1)", want: "Exception: a|root"},
		"ignored by make":        {log: "p.c:1:1: error: probe\nmake: [all] Error 1 (ignored)\n~m.c:1:1: error: real\n~", want: "real", without: "probe"},
		"a passed build step":    {log: "#5 0.1 p.c:1:1: error: probe\n#5 DONE 1s\n~#6 0.1 sh: cc: not found\n~", want: "cc: not", without: "probe"},
		"a linter's file":        {log: "b.js\n~  9:1  error  undefined\n~", filler: "  1:1  warning  unused", want: "b.js|9:1"},
		"a talkative Go test":    {log: "--- FAIL: TestA (0s)\n~    a.go:2: got 3\n~", filler: "    a.go:1: step", want: "got 3"},
		"the same with -v":       {log: "=== RUN   TestA\n~    a.go:2: got 3\n~--- FAIL: TestA (0s)", filler: "    a.go:1: step", want: "got 3|FAIL: TestA"},
		"a column of results":    {log: "~lexer    FAIL\n~", filler: "errors    OK", want: "lexer"},
		"a shell's own error":    {log: "~script: line 1: X: unbound variable\n~", want: "unbound"},
		"an unknown tool":        {log: "~the lock could not be taken\n~bye", want: "the lock|bye"},
		"before a usage text":    {log: "what is -j?\nUsage: tool\n~", want: "what is"},
		"a noisy after":          {log: "odd\nslipway: running after (exit code 1)\n~ERROR: server log", want: "odd", without: "server"},
		"a failed after":         {log: "not ok 1\nslipway: running after (exit code 0)\nodd\nslipway: after failed with exit code 1", want: "odd", without: "not ok"},
	} {
		filler := strings.Repeat(cmp.Or(c.filler, "    working")+"\n", 40)
		text := Pick(recordsOf(strings.ReplaceAll(c.log, "~", filler)), Ending{}).Text()
		for want := range strings.SplitSeq(c.want, "|") {
			if !strings.Contains(text, want) {
				t.Errorf("%s: %q is not in\n%s", name, want, text)
			}
		}
		if c.without != "" && strings.Contains(text, c.without) {
			t.Errorf("%s: %q is in\n%s", name, c.without, text)
		}
	}
}

func TestUncertainErrorComesWithTheEnd(t *testing.T) {
	text := Pick(recordsOf("error: retrying\n"+strings.Repeat("working\n", 60)+"giving up"), Ending{}).Text()
	if !strings.HasPrefix(text, "error: retrying") || !strings.HasSuffix(text, "…\nworking\nworking\nworking\ngiving up") {
		t.Error(text)
	}
}

func FuzzPick(f *testing.F) {
	f.Add("error: x\n\n\n", uint8(30), false)
	f.Add("=== RUN A\n a.go:1: \xff\u202e\n--- FAIL: A\n::step::\n\x1b[3\\\n2>\r\n::endstep::failed in \n", uint8(2), false)
	f.Add("error: "+strings.Repeat("é", 300)+"\n", uint8(40), true)
	f.Fuzz(func(t *testing.T, log string, times uint8, interrupted bool) {
		e := Pick(recordsOf(strings.Repeat(log, int(times%64))), Ending{Interrupted: interrupted})
		text := e.Text()
		hidden := strings.ContainsAny(text, "\x1b\r\x00\u009b\u202e")
		if len(text) > maxBytes || strings.Count(text, "\n") >= maxLines || !utf8.ValidString(text) || hidden {
			t.Fatalf("the text is %q", text)
		}
		ordered := slices.IsSortedFunc(e.Lines, func(a, b Line) int { return int(a.Number - b.Number) })
		if !ordered || (len(e.Lines) > 0 && picked(e) == "") {
			t.Fatalf("the excerpt is %+v", e)
		}
	})
}
