package spec

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

func mustParseSteps(t *testing.T, text string) *ci.Workflow {
	t.Helper()
	w, problems := Parse([]byte("timeout: 5m\n"+text), Options{File: "w.yaml"})
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	return w
}

func TestVariablesOfAWorkflow(t *testing.T) {
	t.Parallel()
	w := mustParseSteps(t, `
concurrency: deploy-${{ vars.Group }}
env: { A: "${{ vars.region }}-${{ vars.REGION }}", B: "${{ vars.FIRST ?? vars.SECOND ?? 'none' }}" }
steps:
  - { id: a, image: "${{ vars.IMAGE }}", if: '(vars["ON"] ?? "yes") == "yes"' }
`)
	if want := words("FIRST GROUP IMAGE ON REGION SECOND"); !slices.Equal(w.Vars, want) {
		t.Fatalf("got %v, want %v", w.Vars, want)
	}
	run := &ci.Run{Tenant: "shop", Workflow: w, Vars: map[string]string{"REGION": "${{ eu }}", "IMAGE": "a:1"}}
	s, err := expr.RenderStep(run, &w.Steps[0])
	if err != nil || s.Image != "a:1" || s.Env["A"] != "${{ eu }}-${{ eu }}" || s.Env["B"] != "none" {
		t.Errorf("rendered %q %v: %v", s.Image, s.Env, err)
	}
	for value, want := range map[string]bool{"missing": true, "": false, "yes": true} {
		if delete(run.Vars, "ON"); value != "missing" {
			run.Vars["ON"] = value
		}
		if got, err := expr.Eval(w.Steps[0].If, expr.ForRun(run, "a")); got != want || err != nil {
			t.Errorf("with %q: %t, %v", value, got, err)
		}
	}
	delete(run.Vars, "IMAGE")
	if _, err := expr.RenderStep(run, &w.Steps[0]); err == nil || !strings.Contains(err.Error(), "slipway var set IMAGE") {
		t.Errorf("a missing variable: %v", err)
	}
	for name, accepted := range map[string]bool{"region": true, "OTHER": false} {
		_, _, err := extend(w, "a", []byte(`[{ run: x, env: { C: "${{ vars.`+name+` ?? '' }}" } }]`), Options{})
		if (err == nil) != accepted {
			t.Errorf("an upload that reads %s: %v", name, err)
		}
	}
}

func TestActorForkAndRepo(t *testing.T) {
	t.Parallel()
	user := ci.Actor{Kind: ci.ActorUser, Name: "gitea/ada"}
	source := ci.Source{Repo: "https://example.com/acme/shop.git"}
	for want, run := range map[string]*ci.Run{
		"bot[bot] true acme/shop": {CreatedBy: user, Trust: ci.TrustUntrusted, Source: source, Trigger: &ci.Trigger{Login: "bot[bot]"}},
		"ada false acme/shop":     {CreatedBy: user, Source: source, Trigger: &ci.Trigger{Event: ci.OnPush}},
		" false acme/shop":        {CreatedBy: ci.System, Source: source, Trigger: &ci.Trigger{Event: ci.OnSchedule}},
		"deploy false ":           {CreatedBy: ci.Actor{Kind: ci.ActorToken, Name: "deploy"}},
	} {
		if got, err := expr.Interpolate("${{ run.actor }} ${{ run.fork }} ${{ run.repo }}", expr.ForRun(run, "")); got != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}

func TestWorkdir(t *testing.T) {
	t.Parallel()
	w := mustParseSteps(t, `
params: { dir: { default: web } }
defaults: { image: "a:1", workdir: ./app/ }
steps:
  - { id: inherits, run: x }
  - { id: root, run: x, workdir: . }
  - { id: own, command: [x], matrix: { d: [api] }, workdir: "services/${{ matrix.d }}" }
  - { id: entrypoint }
  - { id: empty, run: x, checkout: false }
  - { id: approve, block: Ship }
  - { id: image, build: . }
  - { id: param, run: x, workdir: "${{ params.dir }}" }
`)
	for i, want := range []string{"app", "", "services/api", "", "", "", "", "${{ params.dir }}"} {
		if s := &w.Steps[i]; s.Workdir != want {
			t.Errorf("step %s has workdir %q", s.ID, s.Workdir)
		}
	}
	for dir, want := range map[string]string{"web/": "web", "": "", "..": "error", "a/../../b": "error", "/etc": "error"} {
		s, err := expr.RenderStep(&ci.Run{Workflow: w, Params: map[string]string{"dir": dir}}, w.Step("param"))
		if (err != nil) != (want == "error") || err == nil && s.Workdir != want {
			t.Errorf("%q is rendered as %q, %v", dir, s.Workdir, err)
		}
	}
}

func TestServiceConditions(t *testing.T) {
	t.Parallel()
	w := mustParseSteps(t, `
defaults: { image: "a:1" }
steps:
  - id: test
    matrix: { db: [postgres, mysql, ""], fail_fast: true }
    services:
      - { id: db, image: "${{ matrix.db }}:17", if: matrix.db == "postgres" }
      - { id: db, image: "mysql:9", if: "${{ matrix.db == 'mysql' }}" }
  - id: later
    matrix: { cache: [true] }
    services:
      redis: { image: "redis:${{ vars.REDIS }}", if: matrix.cache && !run.fork, secrets: [TOKEN], resources: { cpu: 1 } }
`)
	var got []string
	for _, s := range w.Steps {
		for _, svc := range s.Services {
			got = append(got, s.ID+" "+svc.Image+" "+svc.If)
		}
		if s.Variant.FailFast != (s.Group() == "test") {
			t.Errorf("step %s has %+v", s.ID, s.Variant)
		}
	}
	want := []string{"test-1 postgres:17 ", "test-2 mysql:9 ", "later-true redis:${{ vars.REDIS }} true && !run.fork"}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %q", got)
	}
	fork := &ci.Run{Workflow: w, Trust: ci.TrustUntrusted}
	s, err := expr.RenderStep(fork, &w.Steps[3])
	if err != nil || s.Reservation(ci.Resources{}).MilliCPU != 1000 || len(expr.WithStartedServices(fork, &s).Services) > 0 {
		t.Errorf("a fork's step has %+v, %v", s.Services, err)
	}
	own := &ci.Run{Workflow: w, Vars: map[string]string{"REDIS": "8"}}
	s, err = expr.RenderStep(own, &w.Steps[3])
	if started := expr.WithStartedServices(own, &s).Services; err != nil || started[0].Image != "redis:8" || started[0].If != "" {
		t.Errorf("the step has %+v, %v", started, err)
	}
}

func TestMistakesWithVariablesWorkdirAndServiceConditions(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`if: 'vars["a-b"] == ""'`:                      `a variable cannot be called "a-b"`,
		`if: vars.A == nil`:                            `write (vars.A ?? "") == ""`,
		`if: vars.A`:                                   "the condition is text",
		`if: github.actor == "x"`:                      "use run.actor",
		`queue: "${{ run.actor }}"`:                    "chosen by the user who pushes",
		`workdir: /src`:                                "workdir must be relative",
		`workdir: ../x`:                                "workdir cannot contain ..",
		`workdir: $HOME/x`:                             "$HOME in workdir is not expanded",
		`workdir: "${{ ref.name }}"`:                   "chosen by the user who pushes",
		`workdir: a, checkout: false`:                  "the workspace of step a is empty",
		`working-directory: a`:                         "did you mean workdir?",
		`services: [{ image: "b:1", if: nope }]`:       "unknown name nope",
		`services: [{ image: "b:1", if: "" }]`:         "if is empty",
		`services: [{ image: "b:1", if: [a] }]`:        "if must be an expression",
		`matrix: { a: [x], fail-fast: [true, false] }`: "fail_fast must be true or false",

		`matrix: { a: [x] }, services: [{ image: "b:1", if: matrix.a == "y" }]`: `matrix.a is never "y"`,
	} {
		if _, problems := parseStepServices(`steps: [{ id: a, image: "a:1", run: x, ` + keys + ` }]`); !strings.Contains(problems, want) {
			t.Errorf("%s: got %s, want %s", keys, problems, want)
		}
	}
}
