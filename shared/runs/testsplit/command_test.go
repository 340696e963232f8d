package testsplit

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// step is the environment of the second of two shards.
type step struct {
	*testing.T
	env map[string]string
}

func newStep(t *testing.T) step {
	dir := t.TempDir()
	s := step{t, map[string]string{"SLIPWAY_REPORT_DIR": dir, "SLIPWAY_TOOLS": dir, "SLIPWAY_WORKSPACE": "/workspace", "SHARD_COUNT": "2"}}
	s.write(SupportFile, nil)
	return s
}

func (s step) write(name string, value any) {
	data, _ := json.Marshal(value)
	err := os.WriteFile(filepath.Join(s.env["SLIPWAY_REPORT_DIR"], name), data, 0o644)
	if err != nil {
		s.Fatal(err)
	}
}

// answer leaves a plan for exactly this sorted list, in which the shards alternate.
func (s step) answer(tests ...string) {
	a := Answer{Index: 1, Count: 2, Timed: len(tests), From: []string{"r1"}, Millis: []int64{1000, 61500}}
	for i := range tests {
		a.Shards = append(a.Shards, i%2)
	}
	s.write(RequestFile, Request{Tests: append([]string{}, tests...)})
	s.write(AnswerFile, a)
}

// run also checks that the agent will fail the step if and only if the command has failed.
func (s step) run(ctx context.Context, stdin string, args ...string) (stdout, stderr string, err error) {
	var out, notes strings.Builder
	c := &Command{Stdin: strings.NewReader(stdin), Stdout: &out, Stderr: &notes, Getenv: func(name string) string { return s.env[name] }}
	err = c.ParseArgs(args)
	if err != nil {
		err = c.Fail(err)
	} else {
		err = c.Run(ctx)
	}
	pending, _ := filepath.Glob(filepath.Join(s.env["SLIPWAY_REPORT_DIR"], PendingFiles))
	if (len(pending) > 0) != (err != nil) {
		s.Errorf("the error is %v, and the pending files are %v", err, pending)
	}
	return out.String(), notes.String(), err
}

func TestCommand(t *testing.T) {
	t.Parallel()
	four := []string{"a", "b c", "d", "e"}
	for name, tt := range map[string]struct {
		planned []string
		prepare func(step)
		stdin   string
		args    []string
		want    string
		wantErr string
	}{
		"keeps the order":            {planned: four, stdin: "e\nd\nb c\na", want: "e\nb c\n"},
		"CRLF, blanks and a BOM":     {planned: four, stdin: "\ufeffa\r\n\r\nb c\r\n \nd\r\ne\r\n", want: "b c\ne\n"},
		"duplicates":                 {planned: four, stdin: "a\n./e\ne\nd\nb c\nb c\n", want: "./e\nb c\n"},
		"paths in the workspace":     {planned: four, stdin: "/workspace/a\n/workspace/e\nd\nb c", want: "/workspace/e\nb c\n"},
		"arguments":                  {planned: four, stdin: "ignored", args: []string{"a", "b c", "-0", "--", "d", "e"}, want: "b c\x00e\x00"},
		"regular expressions":        {planned: []string{"a", "e/(g)/[id].js"}, args: []string{"--regexp", "a", "./e/(g)/[id].js"}, want: `(^|/)e/\(g\)/\[id\]\.js$` + "\n"},
		"escaped globs":              {planned: []string{"a", "e/(g)/[id]{x}.js"}, args: []string{"--glob-escape", "a", "e/(g)/[id]{x}.js"}, want: "e/[(]g)/[[]id]?x?.js\n"},
		"two listings":               {planned: four, stdin: "ignored", args: []string{"--list", "echo a; printf 'b c'", "--list=echo d; echo e | cat"}, want: "b c\ne\n"},
		"a glob":                     {planned: []string{"list.go", "listing.go"}, args: []string{"--glob", "lis?.go", "--glob=listin?.go"}, want: "listing.go\n"},
		"a glob without a match":     {args: []string{"--glob", "*.go", "--glob", "*.og"}, wantErr: `"*.og" matches no file`},
		"a partial listing":          {args: []string{"--allow-empty", "--list", "echo a; exit 2"}, wantErr: "exit status 2"},
		"a failure before a pipe":    {args: []string{"--list", "(echo a; exit 3) | cat"}, wantErr: "exit status 3"},
		"a failure before the end":   {args: []string{"--list", "false; echo a"}, wantErr: "exit status 1"},
		"an endless listing":         {args: []string{"--list", "yes"}, wantErr: "the list exceeds"},
		"an unquoted listing":        {args: []string{"--list", "ls", "tests"}, wantErr: "in quotes"},
		"an empty command":           {args: []string{"--list", "", "--allow-empty"}, wantErr: "--list is empty"},
		"two ways to escape":         {args: []string{"--regexp", "--glob-escape", "a"}, wantErr: "exclude each other"},
		"an allowed empty share":     {planned: four[:1], args: []string{"a", "--allow-empty"}},
		"an allowed empty list":      {args: []string{"--allow-empty"}},
		"outside a step":             {prepare: func(s step) { clear(s.env) }, stdin: "b\na\n", want: "b\na\n"},
		"an empty share":             {planned: four[:1], stdin: "a", wantErr: "this shard has no test"},
		"an empty list":              {stdin: "\n", wantErr: "the list of tests is empty"},
		"a second list":              {planned: four, stdin: "a\nb\nc\nd", wantErr: "already split another list"},
		"a refusal":                  {planned: four[:1], prepare: func(s step) { s.write(AnswerFile, Answer{Error: "refused"}) }, stdin: "a", wantErr: "refused"},
		"an old agent":               {prepare: func(s step) { s.env["SLIPWAY_TOOLS"] = s.TempDir() }, stdin: "a", wantErr: "upgrade it"},
		"shards set through the env": {planned: four, prepare: func(s step) { s.env["SHARD_COUNT"] = "4" }, args: four, wantErr: "SHARD_COUNT is 4"},
		"find -print0":               {stdin: "a\nb\x00c", wantErr: "line 2 contains a NUL"},
		"Latin-1":                    {stdin: "caf\xe9", wantErr: "line 1 is not UTF-8"},
		"too much":                   {stdin: strings.Repeat("x", MaxBytes+1), wantErr: "the list exceeds"},
		"an unknown flag":            {args: []string{"--nul"}, wantErr: "unknown flag"},
		"an unknown format":          {args: []string{"-o", "yaml", "a"}, wantErr: "no output format"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStep(t)
			s.answer(tt.planned...)
			if tt.prepare != nil {
				tt.prepare(s)
			}
			got, _, err := s.run(t.Context(), tt.stdin, tt.args...)
			if got != tt.want {
				t.Errorf("printed %q, want %q", got, tt.want)
			}
			wantsErr := tt.wantErr != ""
			if wantsErr != (err != nil) || (wantsErr && !strings.Contains(err.Error(), tt.wantErr)) {
				t.Errorf("got the error %v, want %q", err, tt.wantErr)
			}
		})
	}
}

func TestShowsThePlan(t *testing.T) {
	t.Parallel()
	s := newStep(t)
	s.answer("a", "b", "c")
	stdout, stderr, err := s.run(t.Context(), "a\nb\nc", "-ojson")
	const wantJSON = `{"shard_index":1,"shard_count":2,"tests":["b"],"total_tests":3,"timed_tests":3,"history_runs":["r1"],` +
		`"shards":[{"tests":["a","c"],"expected_seconds":1},{"tests":["b"],"expected_seconds":61.5}]}`
	if err != nil || strings.Join(strings.Fields(stdout), "") != wantJSON {
		t.Errorf("got %s, %v", stdout, err)
	}
	const wantLog = `split 3 tests by duration: 3 timed in r1, 0 without a duration
  shard 0: 2 tests, about 1s
  shard 1: 1 test, about 1m1.5s (this shard)
`
	if stderr != wantLog {
		t.Errorf("the log has %q", stderr)
	}
}

func TestPrintsNothingWithoutAnAnswer(t *testing.T) {
	t.Parallel()
	s := newStep(t)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	stdout, _, err := s.run(ctx, "b\na")
	request, _ := os.ReadFile(filepath.Join(s.env["SLIPWAY_REPORT_DIR"], RequestFile))
	if stdout != "" || err == nil || string(request) != `{"tests":["a","b"]}` {
		t.Errorf("printed %q, returned %v and requested %s", stdout, err, request)
	}
}
