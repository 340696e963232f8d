package spec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func uploading(t testing.TB) *ci.Workflow {
	w, problems := Parse([]byte(`
params: {suite: {default: smoke}}
steps:
  - {run: x, image: "alpine:3"}
  - {id: plan, run: x, image: "golang:1.26", secrets: [A]}
  - {id: ship, run: x, image: "alpine:3"}
`), Options{})
	if w == nil {
		t.Fatal(problems)
	}
	return w
}

func TestExtend(t *testing.T) {
	t.Parallel()
	w, text := uploading(t), []byte("- run: a\n- {id: b, run: b, env: {S: '${{ params.suite }}'}}\n")
	grown, added, err := extend(w, "plan", text, Options{})
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(added)
	for _, s := range grown.Steps[2:] {
		got += fmt.Sprint(" ", s.ID, s.Needs, s.Image, len(s.Secrets))
	}
	if want := "[plan-1 b] ship[step-1 plan plan-1 b]alpine:30 plan-1[plan]golang:1.260 b[plan-1 plan]golang:1.260"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if len(w.Steps) != 3 || len(w.Steps[2].Needs) != 2 || w.Steps[1].Upload != nil {
		t.Error("the stored workflow was modified")
	}
	if again, ids, err := extend(grown, "plan", text, Options{}); again != grown || len(ids) != 2 || err != nil {
		t.Errorf("the same upload again: %v, %v", ids, err)
	}
	if _, _, err := extend(grown, "plan", []byte("- run: c"), Options{}); ci.KindOf(err) != ci.Conflict {
		t.Errorf("another upload of the same step: %v", err)
	}
	if _, ids, err := extend(w, "plan", []byte("steps: []"), Options{}); err != nil || len(ids) != 0 {
		t.Errorf("an empty upload: %v, %v", ids, err)
	}
}

func TestExtendProblems(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"- {id: ship, run: x}":                 "steps.yaml:1:3: error: the run has a step ship already",
		"- {run: x, needs: [ship]}":            "no step has the id ship",
		"secrets: [A]\nsteps: [{run: x}]":      "secrets",
		"defaults: {timeout: 1m}":              "has no steps",
		strings.Repeat("- run: x\n", MaxSteps): "more than 2000 steps",
	} {
		_, _, err := extend(uploading(t), "plan", []byte(text), Options{File: "steps.yaml"})
		if ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: got %v, want %q", text, err, want)
		}
	}
}

func FuzzExtend(f *testing.F) {
	w := uploading(f)
	f.Add("steps: [{run: x}, {block: true}]")
	f.Fuzz(func(t *testing.T, text string) {
		if _, _, err := extend(w, "plan", []byte(text), Options{}); err != nil && strings.Contains(err.Error(), "runtime error") {
			t.Error(err)
		}
	})
}

func extend(w *ci.Workflow, uploader string, src []byte, opt Options) (*ci.Workflow, []string, error) {
	e, err := ParseUpload(w, uploader, src, opt)
	return e.Workflow, e.Added, err
}
