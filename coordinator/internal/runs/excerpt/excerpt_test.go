package excerpt

import (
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
