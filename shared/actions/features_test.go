package actions

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

func TestStepSyntax(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, steps, problem string
		hasFeatures          bool
	}{
		{name: "older syntax", steps: "{run: '${{ toJSON(job) }}', background: false}"},
		{name: "own action", steps: "uses: $/a", hasFeatures: true},
		{name: "background", steps: "{run: x, background: true}", hasFeatures: true},
		{name: "group", steps: "parallel: [run: x]", hasFeatures: true},
		{name: "bare wait-all", steps: "{wait-all: }", hasFeatures: true},
		{name: "identity", steps: "run: '${{ job.workflow_sha }}'", hasFeatures: true},
		{name: "own action with a ref", steps: "uses: $/a@v1", problem: "not a directory of the repository"},
		{name: "wait for a later step", steps: "wait: a, {id: a, run: x, background: true}", problem: "no earlier step"},
		{name: "empty wait", steps: "wait: []", problem: "needs the id"},
		{name: "wait with if", steps: "{wait-all: true, if: always()}", problem: "unknown key if"},
		{name: "false wait-all", steps: "wait-all: false", problem: "must be true"},
		{name: "nested group", steps: "parallel: [run: x, parallel: [run: x]]", problem: "cannot contain parallel"},
		{name: "id twice", steps: "{id: a, run: x}, parallel: [{id: A, run: x}]", problem: "two steps"},
		{name: "computed background", steps: "{run: x, background: '${{ true }}'}", problem: "true or false"},
		{name: "unsupported member", steps: "run: '${{ job.check_run_id }}'", problem: "job.check_run_id is not supported"},
		{name: "unknown member", steps: "run: '${{ github.branch }}'", problem: "github.branch is unknown"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, problems := Parse([]byte("{on: push, jobs: {a: {runs-on: ubuntu-latest, steps: ["+c.steps+"]}}}"), spec.Options{File: "ci.yml"}, nil)
			if (len(problems) == 0) != (c.problem == "") || (c.problem != "" && !strings.Contains(problems[0].Msg, c.problem)) {
				t.Fatalf("problems = %v, want %q", problems, c.problem)
			}
			if w != nil && (len(w.Steps[0].Actions.Features) > 0) != c.hasFeatures {
				t.Errorf("the job has the features %v", w.Steps[0].Actions.Features)
			}
		})
	}
}

func TestCacheModeOfACalledJob(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, file, caller, called, want string }{
		{name: "unset"},
		{name: "inherited", file: "read", want: "read"},
		{name: "a job overrides its file", file: "none", caller: "write", want: "write"},
		{name: "reduced", caller: "write", called: "write-only", want: "write-only"},
		{name: "not raised", file: "read", called: "write", want: "read"},
		{name: "nothing in common", caller: "read", called: "write-only", want: "none"},
	} {
		t.Run(c.name, func(t *testing.T) {
			const src = "{on: push, cache-mode: %s, jobs: {a: {cache-mode: %s, uses: $/.github/workflows/b.yml}}}"
			called := files{"b.yml": "{on: workflow_call, cache-mode: " + c.called + ", jobs: {b: {" + anyJob + "}}}"}
			w := mustParse(t, fmt.Sprintf(src, c.file, c.caller), called)
			if got := w.Steps[0].Actions.CacheMode; got != c.want {
				t.Errorf("mode = %q, want %q", got, c.want)
			}
		})
	}
}

func TestFailedCombinationOfACallSetsNoOutput(t *testing.T) {
	t.Parallel()
	w := mustParse(t, `
on: push
jobs:
  a: { strategy: { matrix: { n: [1, 2] } }, uses: ./.github/workflows/b.yml }
  last: { needs: a, if: always(), `+anyJob+` }`, files{"b.yml": `
on: { workflow_call: { outputs: { image: { value: "${{ jobs.b.outputs.image }}" } } } }
jobs: { b: { outputs: { image: x }, ` + anyJob + ` } }`})
	r, err := start(w, nil)
	if err != nil {
		t.Fatal(err)
	}
	outputs := map[string]map[string]string{"a-1.b": {"image": "first"}, "a-2.b": {"image": "second"}}
	finish(t, r, outputs)
	for state, want := range map[ci.StepState]string{ci.StepPassed: "second", ci.StepFailed: "first", ci.StepCanceled: "first"} {
		r.Step("a-2.b").State = state
		r.Step("last").State = ci.StepPending
		contexts := decodeObject(finish(t, r, outputs)["last"].Contexts)
		if got := textAt(contexts, "needs", "a", "outputs", "image"); got != want {
			t.Errorf("the second combination is %v, and the output is %q", state, got)
		}
	}
}
