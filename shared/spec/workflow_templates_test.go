package spec

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// withFiles serves includes from a map and lists what was read.
func withFiles(files map[string]string, read *[]string) Options {
	return Options{File: "w.yaml", Include: IncludeFunc(func(f Include) ([]byte, error) {
		*read = append(*read, f.String())
		if text, ok := files[f.String()]; ok {
			return []byte(text), nil
		}
		return nil, errors.New("no such file")
	})}
}

const buildTemplate = `
params:
  jobs: { type: integer, min: 1, max: 4, default: 2 }
  any: { type: integer, default: 2 }
templates:
  build@v2:
    params:
      tag: { default: none }
      push: { type: boolean, default: false }
      jobs: { type: integer, min: 1, max: 8 }
    step:
      image: builder:${{ with.tag }}
      if: with.push || with.jobs > 3
      run: build
      timeout: 5m
      env: { A: template, B: "${{ upper(with.tag) }}-${{ with.jobs * 2 }}" }
`

func TestTemplateSuppliesKeys(t *testing.T) {
	t.Parallel()
	w := parse(t, buildTemplate+preamble+`
steps:
  - { uses: build@v2, with: { jobs: 1, push: true }, env: [A=caller], timeout: 9m }
  - { uses: build@v2, with: { jobs: "${{ params.jobs }}", tag: "v${{ run.short_sha }}" }, command: [own] }
`)
	run := &ci.Run{Workflow: w, Source: ci.Source{SHA: "abc"}, Params: map[string]string{"jobs": "3"}}
	for i, want := range []string{
		"builder:none build [] 9m0s true map[A:caller B:NONE-2 WITH_JOBS:1 WITH_PUSH:true WITH_TAG:none]",
		"builder:vabc  [own] 5m0s false map[A:template B:VABC-6 WITH_JOBS:3 WITH_PUSH:false WITH_TAG:vabc]",
	} {
		s, err := expr.RenderStep(run, &w.Steps[i])
		runs, ifErr := expr.Eval(s.If, expr.ForRun(run, s.ID))
		if got := fmt.Sprintln(s.Image, s.Run, s.Command, s.Timeout, runs, s.Env); got != want+"\n" || err != nil || ifErr != nil {
			t.Errorf("step %d: %v, %v\n got %swant %s", i, err, ifErr, got, want)
		}
	}
}

func TestTemplateErrors(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`uses: build@v2`:                                            "needs with.jobs",
		`uses: build@v3, with: {jobs: 1}`:                           "did you mean build@v2?",
		`uses: actions/checkout@v4`:                                 "not a GitHub action",
		`with: {jobs: 1}`:                                           "no effect without uses",
		`uses: build@v2, with: {jobs: 9}`:                           "9 is more than 8",
		`uses: build@v2, with: {jobs: 1, psuh: true}`:               "did you mean push?",
		`uses: build@v2, with: {jobs: "${{ params.any }}"}`:         "known only when the step starts",
		`uses: build@v2, with: {jobs: 1, tag: "${{ ref.name }}"}`:   "cannot decide what runs where",
		`uses: build@v2, with: {jobs: 1}, queue: "${{ with.tag }}"`: "only in the step of a template",
	} {
		refused(t, buildTemplate+oneStep(keys), Options{}, want)
	}
}

func TestIncludes(t *testing.T) {
	t.Parallel()
	var read []string
	w, problems := Parse([]byte(`
include: [./lib/a.yaml, lib/b.yaml, { repo: example.com/ci, ref: v1.2, file: /all.yaml }]
`+preamble+"steps: [uses: a, uses: b, uses: c]"), withFiles(map[string]string{
		"lib/a.yaml":                     "include: lib/b.yaml\ntemplates: {a: {step: {run: local a}}}",
		"lib/b.yaml":                     "templates: {b: {step: {run: local b}}}",
		"example.com/ci@v1.2:all.yaml":   "include: lib/a.yaml",
		"example.com/ci@v1.2:lib/a.yaml": "templates: {c: {step: {run: remote}}}",
	}, &read))
	if len(problems) > 0 || w.Steps[0].Run != "local a" || w.Steps[1].Run != "local b" || w.Steps[2].Run != "remote" || len(read) != 4 {
		t.Errorf("read %v: %+v, %v", read, w, problems)
	}
}

func TestIncludeErrorsNameTheirFile(t *testing.T) {
	t.Parallel()
	files := map[string]string{
		"a.yaml": "include: b.yaml", "b.yaml": "# comment\ninclude: [a.yaml]",
		"syntax.yaml": "\n\ttemplates:", "steps.yaml": "steps: []", "big.yaml": "#" + strings.Repeat("x", MaxBytes),
		"t.yaml": "templates:\n  t:\n    step:\n      image: a:${{ params.no }}", "u.yaml": "templates: {t: {step: {}}}",
	}
	for i := range MaxIncludes + 5 {
		files[fmt.Sprint("n", i)] = fmt.Sprint("include: n", i+1)
	}
	for include, want := range map[string]string{
		"a.yaml":                     "b.yaml:2:11: error: these files include each other: a.yaml -> b.yaml -> a.yaml (remove one include)\n    2 | include: [a.yaml]",
		"missing.yaml":               "w.yaml:1:10: error: cannot include missing.yaml: no such file",
		"syntax.yaml":                "syntax.yaml:2:1: error: found a tab",
		"steps.yaml":                 "steps.yaml:1:1: error: unknown key steps in an included file",
		"t.yaml":                     "t.yaml:4:27: error: image: the workflow has no parameters",
		"[t.yaml, u.yaml]":           "t.yaml:2 already defines the template t",
		"big.yaml":                   "more than 1024 KiB",
		"n0":                         "at most 50 files",
		"https://example.com/a.yaml": "a URL cannot be included",
		"{repo: --upload-pack=x, ref: v1, file: a}":      "not the address of a repository",
		"{repo: 'https://u:p@host/r', ref: v1, file: a}": "without credentials",
		"{repo: host/r, ref: refs/heads/main, file: a}":  "a tag or a full commit ID",
	} {
		var read []string
		refused(t, "include: "+include+"\n"+oneStep("uses: t"), withFiles(files, &read), want)
		if slices.Sort(read); len(read) > MaxIncludes || len(slices.Compact(slices.Clone(read))) != len(read) {
			t.Errorf("%s: read %v", include, read)
		}
	}
}

func TestIncludePath(t *testing.T) {
	t.Parallel()
	for f, want := range map[Include]string{{File: "a/b"}: "svc/a/b", {File: "/a/b"}: "a/b", {Repo: "r", File: "a/b"}: "a/b"} {
		if got := f.Path("svc"); got != want {
			t.Errorf("%v: %s", f, got)
		}
	}
}
