package actions

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

const anyJob = "runs-on: ubuntu-latest, steps: [run: x]"

// files reads reusable workflows by their base name.
type files map[string]string

func (f files) read(ref Ref) ([]byte, string, error) {
	text, ok := f[ref.Path[strings.LastIndex(ref.Path, "/")+1:]]
	if !ok {
		return nil, "", NoFile(errors.New("there is no such file"))
	}
	if ref.Repo == "" {
		return []byte(text), "", nil
	}
	return []byte(text), "c0ffee", nil
}

func mustParse(t *testing.T, src string, called files) *ci.Workflow {
	t.Helper()
	w, problems := Parse([]byte(src), spec.Options{File: "ci.yml"}, called.read)
	if w == nil {
		t.Fatal(problems)
	}
	return w
}

func TestMatrices(t *testing.T) {
	t.Parallel()
	for matrix, want := range map[string]string{
		// The example of GitHub's manual.
		`{fruit: [apple, pear], animal: [cat, dog], include: [{color: green}, {color: pink, animal: cat}, {fruit: apple, shape: circle},
			{fruit: banana}, {fruit: banana, animal: cat}]}`: "j (apple, cat, pink, circle)|j (apple, dog, green, circle)|j (pear, cat, pink)|" +
			"j (pear, dog, green)|j (banana)|j (banana, cat)",
		`{v: [3.10, "3.10", 010, 1e3, yes]}`:                                      "j (3.1)|j (3.10)|j (10)|j (1000)|j (yes)",
		`{a: [1, 2], b: [x, y], exclude: [{a: "1", b: X}, {a: 2}]}`:               "j (1, y)",
		`{a: [{n: 1, m: 2}, {n: 3}], exclude: [{a: {n: 1}}], include: [{a: go}]}`: "j (3)|j (go)",
		`{include: [{a: 1}, {a: 1}]}`:                                             "j (1)|j (1)",
	} {
		var names []string
		ids := map[string]bool{}
		for _, s := range mustParse(t, "on: push\njobs: {j: {"+anyJob+", strategy: {matrix: "+strings.ReplaceAll(matrix, "\t", " ")+"}}}", nil).Steps {
			names, ids[s.ID] = append(names, s.Name), true
		}
		if got := strings.Join(names, "|"); got != want || len(ids) != len(names) {
			t.Errorf("%s\n got %s with the ids %v\nwant %s", matrix, got, ids, want)
		}
	}
}

func TestTriggers(t *testing.T) {
	t.Parallel()
	usual := []string{"opened", "synchronize", "reopened"}
	for on, want := range map[string]*ci.Triggers{
		"push":                                {Push: &ci.RefTrigger{}, Tag: &ci.RefTrigger{}},
		"{push: {tags: v*}}":                  {Tag: &ci.RefTrigger{Names: ci.Filter{"v*"}}},
		"{push: {branches-ignore: [wip/*]}}":  {Push: &ci.RefTrigger{Names: ci.Filter{"**", "!wip/*"}}},
		"[pull_request, release]":             {PullRequest: &ci.PullRequestTrigger{Actions: usual}},
		"{pull_request: {types: [enqueued]}}": nil,
		"{schedule: [cron: '5 4 * * *']}":     {Schedules: []ci.Schedule{{Name: "schedule-1", Cron: "5 4 * * *"}}},
	} {
		if diff := cmp.Diff(want, mustParse(t, "on: "+on+"\njobs: {j: {"+anyJob+"}}", nil).On); diff != "" {
			t.Errorf("%s (-want +got):\n%s", on, diff)
		}
	}
}

func TestProblems(t *testing.T) {
	t.Parallel()
	called := files{
		"lib.yml":  "on: {workflow_call: {inputs: {n: {type: number, required: true}}}}\njobs: {j: {" + anyJob + "}}",
		"self.yml": "on: workflow_call\njobs:\n  j: {uses: ./.github/workflows/self.yml}",
		"push.yml": "on: push\njobs: {j: {" + anyJob + "}}",
	}
	for i := range 12 { // each level would double the jobs
		next := fmt.Sprintf("{uses: ./.github/workflows/%d.yml}", i+1)
		called[fmt.Sprint(i, ".yml")] = "on: workflow_call\njobs:\n  a: " + next + "\n  b: " + next
	}
	job := func(text string) string {
		return "on: push\njobs:\n  j:\n    " + strings.ReplaceAll(text, "\n", "\n    ")
	}
	const linux = "runs-on: ubuntu-latest\n"
	const ten = "[0, 1, 2, 3, 4, 5, 6, 7, 8, 9]"
	for src, want := range map[string]string{
		"on: [pull_request_target]\njobs: {j: {" + anyJob + "}}":                                          "ci.yml:1:6: warning: pull_request_target never starts",
		"on: [issues]\njobs: {j: {" + anyJob + "}}":                                                       "ci.yml:1:6: warning: the event issues never",
		"on: {push: {branch: main}}\njobs: {j: {" + anyJob + "}}":                                         "ci.yml:1:13: warning: unknown key branch",
		"jobs:\n  j:\n    runs-on: x":                                                                     "ci.yml:1:1: error: the workflow has no on",
		job("runs-on: windows-2022\nsteps: [run: x]"):                                                     "ci.yml:4:14: warning: job j is not run on windows-2022",
		job("runs-on: [self-hosted, gpu]\nsteps: [run: x]"):                                               "ci.yml:4:14: warning: job j fails unless",
		job(linux + "environment: prod\nsteps: [run: x]"):                                                 "ci.yml:5:18: warning: the job fails unless Slipway has an environment named prod",
		job(linux + "needs: j\nsteps: [run: x]"):                                                          "ci.yml:3:3: error: these jobs need each other",
		job(linux + "if: secrets.A\nsteps: [run: x]"):                                                     "ci.yml:5:9: error: the context secrets is not",
		job(linux + "steps:\n- run: |\n    a\n    ${{ a b }}"):                                            "ci.yml:8:1: error: invalid expression",
		job(linux + "steps:\n- uses: actions/checkout"):                                                   `ci.yml:6:13: error: "actions/checkout" is not an action`,
		job(linux + "steps:\n- {run: x, work-dir: y}"):                                                    "ci.yml:6:16: error: unknown key work-dir",
		job("strategy: {matrix: {a: &t " + ten + ", b: *t, c: *t}}"):                                      "ci.yml:4:16: error: the matrix has 1000 combinations",
		job("strategy: {matrix: {a: &t " + ten + ", b: *t, c: *t, d: *t, e: *t, f: *t}}"):                 "more than 10000 combinations",
		job("uses: ./.github/workflows/lib.yml"):                                                          "ci.yml:4:11: error: .github/workflows/lib.yml requires the input n",
		job("uses: ./.github/workflows/lib.yml\nwith: {n: many}"):                                         "ci.yml:5:15: error: input n must be a number",
		job("uses: ./.github/workflows/self.yml"):                                                         ".github/workflows/self.yml:3:13: error: .github/workflows/self.yml calls itself",
		job("uses: ./.github/workflows/push.yml"):                                                         "push.yml is not a reusable workflow",
		job("uses: o/r/.github/workflows/none.yml@v1"):                                                    "ci.yml:4:11: error: cannot read o/r/.github/workflows/none.yml@v1",
		job("uses: ./.github/workflows/../../x.yml"):                                                      "is not a reusable workflow",
		job("name: &n " + strings.Repeat("x", 100_000) + "\nneeds: [" + strings.Repeat("*n, ", 50) + "]"): "more than 4 MiB of text",
		job("uses: ./.github/workflows/0.yml"):                                                            "nested deeper than 10 levels",
	} {
		w, problems := Parse([]byte(src), spec.Options{File: "ci.yml"}, called.read)
		if !strings.Contains(problems.Error(), want) || (w != nil) != strings.Contains(want, "warning") {
			t.Errorf("%s\n got %s\nwant %s", src, problems.Error(), want)
		}
	}
}

func TestIs(t *testing.T) {
	t.Parallel()
	for src, want := range map[string]bool{
		"on: push\njobs: {}": true, `{"on": "push", "jobs": {}}`: true, "\ufeffjobs:\r\n  a:\r\n    runs-on: [": true,
		"on: push\njob:\n  a:\n    runs-on: x":              true,
		"name: api\njobs:\n  nightly: {schedule: '@daily'}": false, "on: push\nsteps: [run: echo jobs]": false,
	} {
		if got := Is("file.yaml", []byte(src)); got != want {
			t.Errorf("%q: %v", src, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("on: {push: , workflow_dispatch: {inputs: {a: {type: choice, options: [x]}}}}\njobs: {j: {" + anyJob + "}}")
	f.Add("on: workflow_call\njobs: {a: {uses: ./.github/workflows/x.yml, strategy: {matrix: {v: '${{ fromJSON(''[1]'') }}'}}}, b: {needs: a, " + anyJob + "}}")
	f.Add("on: push\nconcurrency: x\njobs: {j: {container: {image: a}, services: {s: b}, if: 'a ${{ 1 }}', outputs: {o: 1}, " + anyJob + "}}")
	f.Fuzz(func(t *testing.T, src string) {
		called := files{"x.yml": "on: workflow_call\njobs: {j: {" + anyJob + "}}"}
		w, problems := Parse([]byte(src), spec.Options{File: ".github/workflows/ci.yml"}, called.read)
		for _, p := range problems {
			if p.Code == "internal" {
				t.Fatal(p)
			}
		}
		if w != nil {
			if r, err := start(w, nil); err == nil {
				finish(t, r, nil)
			}
		}
	})
}
