package spec

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// poison are files that somebody could send to hurt the coordinator. Each must
// be refused (or read, where want is "") within the limits.
func poison() map[string]struct{ src, want string } {
	repeat := strings.Repeat
	lines := func(n int, format string) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, format, i)
		}
		return b.String()
	}
	bomb := "a: &a [x,x,x,x,x,x,x,x,x]\n"
	for c := 'b'; c < 'k'; c++ {
		bomb += fmt.Sprintf("%c: &%c [%s]\n", c, c, repeat(fmt.Sprintf("*%c,", c-1), 9))
	}
	const head = "timeout: 1m\ndefaults: { image: 'a:1' }\nsteps:\n"
	braces, never := repeat("{a,b}", 6), repeat("ref.tag > 'a' && ref.name in ['a', 'b', 'c'] && ref.branch in ['d', 'e', 'f'] && ", 8)
	return map[string]struct{ src, want string }{
		"alias bomb":       {bomb, "with its aliases the file has more than 50000 values"},
		"bomb of steps":    {"x: &x {run: a, image: b}\ny: &y [" + repeat("*x,", 900) + "]\nsteps: [" + repeat("*y,", 900) + "]\n", "with its aliases"},
		"merge bomb":       {"a: &a {x: 1, y: 2}\nb: &b {<<: [" + repeat("*a,", 200) + "]}\nc: &c {<<: [" + repeat("*b,", 200) + "]}\nd: {<<: [" + repeat("*c,", 200) + "]}\n", "with its aliases"},
		"alias loop":       {"steps: &s [*s]\n", "refers to a value that contains it"},
		"merge loop":       {"a: &a\n  <<: *a\n", "refers to a value that contains it"},
		"chain of anchors": {"a0: &a0 [x]\n" + lines(5000, "b%[1]d: &b%[1]d [1]\n"), "unknown key"},
		"deep aliases": {"x: &x0 [1]\n" + func() string {
			s := ""
			for i := range 100 {
				s += fmt.Sprintf("y%d: &x%d [*x%d]\n", i, i+1, i)
			}
			return s
		}(), "nested deeper than 32 levels"},
		"deep flow":            {repeat("[", 40_000), "nested deeper than 32 levels"},
		"deep block":           {repeat("- ", 40_000) + "a", "nested deeper than 32 levels"},
		"deep mapping":         {"steps: " + repeat("{a: ", 40) + repeat("}", 40), "nested deeper than 32 levels"},
		"question marks":       {repeat("? ", 40_000), "nested deeper than 32 levels"},
		"100000 steps":         {"steps:\n" + repeat("- {}\n", 100_000), "values: at most 50000"},
		"100000 series":        {head + repeat("- run: x\n", 100_000), "values: at most 50000"},
		"9000 steps":           {head + repeat("- run: x\n", 9_000), "more than 2000 steps"},
		"2000 steps in series": {head + repeat("- run: x\n", 2_000), ""},
		"2000 parallel steps":  {head + repeat("- {run: x, needs: []}\n", 2_000), ""},
		"wide filters":         {head + lines(1_000, "- {run: x, if_changed: ['"+braces+"%d', '!"+braces+"**"+repeat("a+", 90)+"']}\n"), ""},
		"contradictions":       {"on: [push, tag]\n" + head + lines(100, "- {run: x, if: \""+never+"ref.full == 'refs/%d'\"}\n"), ""},
		"2000 names":           {head + lines(2_000, "- {run: x, name: n%d}\n"), ""},
		"2000 unlike steps":    {head + lines(2_000, "- {run: x, if: \"params.a == 'b' || 1 == %d\"}\n"), "no parameter"},
		"one cycle of 2000":    {head + lines(2_000, "- {run: x, id: s%[1]d, needs: [s%[1]d]}\n"), "needs itself"},
		"ring of 2000":         {head + "- {run: x, id: s0, needs: [s1999]}\n" + strings.TrimPrefix(ring(2_000), "\n"), "wait for each other"},
		"needs of all": {head + func() string {
			s := ""
			for i := range 300 {
				s += fmt.Sprintf("- {run: x, id: s%d, needs: [%s]}\n", i, strings.TrimSuffix(lines(min(i, 150), "s%d,"), ","))
			}
			return s
		}(), ""},
		"wrong needs":           {head + lines(2_000, "- {run: x, id: step-number-%[1]d, needs: [step-numbr-%[1]d, sp-%[1]d, steep-%[1]d]}\n"), "no step has the id"},
		"wide series":           {head + repeat("- {run: x, needs: []}\n", 1_000) + repeat("- {run: x, skip: y}\n", 1_000), "wait for each other in more than 100000 ways"},
		"unknown keys":          {lines(24_000, "stpes%d: 1\n"), "and 23901 more problems"},
		"duplicate keys":        {repeat("steps: 1\n", 24_000), "is already set in line 1"},
		"50000 expressions":     {head + lines(1900, "- {run: x, if: \"run.id == '%[1]d'\", env: {A: \"${{ run.id + '%[1]d' }}\"}}\n"), "more than 2000 different expressions"},
		"templates in one text": {head + "- {run: x, env: {A: \"" + repeat("${{ run.id }}", 8_000) + "\"}}\n", "different expressions"},
		"templates in a script": {head + "- run: |\n" + repeat("    ${{ x\n", 20_000), "expressions"},
		"long expression":       {head + "- {run: x, if: \"" + repeat("run.id == '' && ", 60_000) + "true\"}\n", "longer than 4 KiB"},
		"nested expression":     {head + "- {run: x, if: \"" + repeat("(", 4000) + "\"}\n", "unexpected token"},
		"1 MB env":              {"timeout: 1m\nsteps: [{run: x, image: 'a:1', env: {A: \"" + repeat("x", 1_000_000) + "\"}}]\n", "more than 128 KiB"},
		"many big variables":    {"timeout: 1m\nenv:\n" + lines(10, "  A%d: "+repeat("x", 60_000)+"\n") + "steps: [{run: x, image: 'a:1'}]\n", "the environment has more than 256 KiB"},
		"huge script":           {head + "- run: |\n" + repeat("    echo 'some line of a script', [ -f x ] || exit 1\n", 18_000), ""},
		"huge name":             {"name: " + repeat("x", 1_000_000) + "\n" + head + "- run: x\n", "name has 1000000 bytes: at most 256"},
		"huge scalar":           {"steps: " + repeat("x", 1_048_000), "must be a list"},
		"huge quoted":           {"steps: \"" + repeat("\\n", 500_000) + "\"", "must be a list"},
		"huge key":              {repeat("x", 900) + ": 1\n", "unknown key"},
		"beyond the cap":        {repeat("#", MaxBytes+1), "at most 1024 KiB"},
		"comments":              {repeat("# x\n", 260_000), "the file is empty"},
		"line comments":         {"steps:\n" + repeat("- # x\n", 150_000), "values: at most 50000"},
		"newlines":              {repeat("\n", MaxBytes), "the file is empty"},
		"spaces":                {repeat(" ", MaxBytes), "the file is empty"},
		"tabs":                  {"steps:\n" + repeat("\t", 100_000) + "- x\n", "a tab cannot indent"},
		"commas":                {"[" + repeat("a,", 500_000), "values: at most 50000"},
		"flow keys":             {"{" + repeat("a,", 49_000) + "}", "" + "values"},
		"flow list":             {"steps: [" + repeat("a,", 49_000) + "]", "a step must be a mapping"},
		"colons":                {repeat("a:\n", 300_000), "values: at most 50000"},
		"quotes":                {"a: " + repeat("\"a\n", 300_000), "did not find expected"},
		"open quote":            {"a: \"" + repeat("a\n", 500_000), "never closed"},
		"documents":             {repeat("---\n", 15_000), "a second document"},
		"directives":            {repeat("%TAG ! x\n", 100_000), "TAG directive"},
		"anchors":               {repeat("- &a 1\n", 40_000), "must be a mapping"},
		"aliases":               {"a: &a 1\nb: [" + repeat("*a,", 45_000) + "]\n", "unknown key"},
		"tags":                  {repeat("- !!x y\n", 40_000), "has no meaning here"},
		"bad UTF-8":             {repeat("a: \xff\xfe\n", 100_000), "not valid UTF-8"},
		"NUL":                   {repeat("\x00", MaxBytes), "a control character"},
		"escaped NUL":           {head + "- {run: x, env: {A: \"\\0\"}}\n", "a value holds a zero byte"},
		"UTF-16":                {"\xff\xfes\x00t\x00", "not valid UTF-8"},
		"regexps":               {"timeout: 1m\nparams:\n" + lines(190, "  p%d: {type: string, default: x, pattern: '"+repeat("(a{9}){9}", 6)+"'}\n") + "steps: [{run: x, image: 'a:1'}]\n", "does not match"},
		"big regexps":           {"timeout: 1m\nparams:\n" + lines(190, "  p%d: {type: string, default: x, pattern: '"+repeat("(a{9}){90}", 19)+"'}\n") + "steps: [{run: x, image: 'a:1'}]\n", "the pattern is too complex"},
		"patterns":              {head + lines(1900, "- {run: x, if: \"ref.name matches '(x{50}){9}%d'\"}\n"), ""},
		"globs":                 {head + "- {run: x, artifacts: [{paths: ['" + repeat("{a,", 10_000) + "']}]}\n", "not a valid pattern"},
		"parameters":            {"params: {" + lines(9_000, "p%d: {type: string},") + "}\nsteps: []\n", "more than 200 parameters"},
	}
}

func ring(n int) string {
	var b strings.Builder
	for i := 1; i < n; i++ {
		fmt.Fprintf(&b, "\n- {run: x, id: s%d, needs: [s%d]}", i, i-1)
	}
	return b.String() + "\n"
}

// cpuTime returns the user CPU time of the process, which other processes do not affect.
func cpuTime(t *testing.T) time.Duration {
	t.Helper()
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano())
}

// The promise is 100 ms and 64 MB on a machine with nothing else to do. The
// bound on CPU time asserted here only tells linear from not; that on memory counts
// what is allocated in all, which is more than what is ever held at once.
//
//test:norace // with the race detector, sync.Pool discards regexp's buffers, which adds 60 MiB
func TestPoison(t *testing.T) {
	const maxTime, maxAlloc = 5 * time.Second, 160 << 20
	for name, c := range poison() {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			start := cpuTime(t)
			w, problems := Parse([]byte(c.src), Options{File: "poison.yaml"})
			took := cpuTime(t) - start
			runtime.ReadMemStats(&after)
			alloc := after.TotalAlloc - before.TotalAlloc
			t.Logf("%d KiB: %v, %d MiB allocated", len(c.src)>>10, took.Round(time.Millisecond), alloc>>20)
			if took > maxTime || alloc > maxAlloc {
				t.Errorf("took %v and %d MiB", took, alloc>>20)
			}
			if len(problems) > MaxProblems+1 {
				t.Errorf("%d problems", len(problems))
			}
			text := problems.Error()
			if len(text) > 100<<10 {
				t.Errorf("%d bytes of problems", len(text))
			}
			if c.want == "" {
				if w == nil {
					t.Errorf("refused: %.500s", text)
				}
				return
			}
			if w != nil || !strings.Contains(text, c.want) {
				t.Errorf("want %q, got %.800s", c.want, text)
			}
		})
	}
}

// The promise itself is measured here, in processor time, which other work on the
// machine hardly moves: go test -run '^$' -bench Poison ./shared/spec
func BenchmarkPoison(b *testing.B) {
	cpu := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	for name, c := range poison() {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			start := cpu()
			for b.Loop() {
				_, _ = Parse([]byte(c.src), Options{File: "poison.yaml"})
			}
			b.ReportMetric(float64((cpu()-start).Microseconds())/1000/float64(b.N), "cpu-ms/op")
		})
	}
}

func FuzzParse(f *testing.F) {
	files, err := filepath.Glob("testdata/*.yaml")
	if err != nil {
		f.Fatal(err)
	}
	for _, file := range files {
		src, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(src)
	}
	f.Fuzz(func(t *testing.T, src []byte) {
		w, problems := Parse(src, Options{File: "fuzz.yaml"})
		if (w == nil) != problems.failed() {
			t.Errorf("workflow %v, problems %v", w != nil, problems)
		}
		for _, p := range problems {
			if p.Code == codeInternal {
				t.Errorf("panic: %s", p.Msg)
			}
		}
		if w == nil {
			return
		}
		ids := map[string]bool{}
		for _, s := range w.Steps {
			if ids[s.ID] || !stepID.MatchString(s.ID) {
				t.Errorf("id %q", s.ID)
			}
			ids[s.ID] = true
		}
		for _, s := range w.Steps {
			for _, n := range s.Needs {
				if !ids[n] {
					t.Errorf("step %s needs %q", s.ID, n)
				}
			}
		}
		again, _ := Parse(src, Options{File: "fuzz.yaml"})
		if again == nil || len(again.Steps) != len(w.Steps) {
			t.Error("the second reading differs")
		}
	})
}
