package spec

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

func idsOf(w *ci.Workflow) string {
	var ids []string
	for i := range w.Steps {
		ids = append(ids, w.Steps[i].ID)
	}
	return strings.Join(ids, " ")
}

func TestMatrixCombinations(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`matrix: {go: [1.25, "1.30"], os: [linux, mac]}`:                           "t-1.25-linux t-1.25-mac t-1.30-linux t-1.30-mac",
		`matrix: {axes: {a: [1, 2], b: [x, y]}, exclude: [{a: 1, b: y}]}`:          "t-1-x t-2-x t-2-y",
		`matrix: {a: [1, 2], b: [x, y], exclude: {a: "1"}, include: {a: 1, b: z}}`: "t-2-x t-2-y t-1-z",
		`matrix: [red, Light Green]`:                                               "t-red t-light-green",
		`matrix: [{os: linux, cc: gcc}, {os: linux, cc: clang}]`:                   "t-linux-gcc t-linux-clang",
		`matrix: [c, c++]`:                               "t-1 t-2",
		`matrix: ["", -race]`:                            "t-1 t-2",
		`matrix: [` + strings.Repeat("a", 70) + `]`:      "t-1",
		`shards: 3`:                                      "t-0 t-1 t-2",
		`matrix: {n: [1, 2]}, shards: "${{ matrix.n }}"`: "t-1-0 t-2-0 t-2-1",
	} {
		if got := idsOf(parse(t, oneStep("id: t, "+keys))); got != want {
			t.Errorf("%s: got %s, want %s", keys, got, want)
		}
	}
}

func TestMatrixIncludeExtendsOrAdds(t *testing.T) {
	t.Parallel()
	w := parse(t, oneStep(`matrix: {db: [pg, my], include: [{port: 1}, {db: pg, port: 2}, {db: lite}, {db: lite, port: 3}]}`))
	var got []string
	for _, s := range w.Steps {
		got = append(got, s.Variant.Matrix["db"]+":"+s.Variant.Matrix["port"])
	}
	if want := words("pg:2 my:1 lite: lite:3"); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestMatrixValuesReachEveryKey(t *testing.T) {
	t.Parallel()
	w := parse(t, `
timeout: 1h
env: { PART: "${{ shard.index + 1 }}/${{ shard.count }}" }
steps:
  - name: Test
    matrix: { node-version: [20, 22], include: [{ node-version: 22, next: true, note: 'say "}}"' }] }
    shards: 2
    image: node:${{ matrix.node-version }}
    timeout: ${{ matrix.node-version-2 }}m
    soft_fail: ${{ matrix["next"] }}
    if: matrix.node-version > 20 && matrix.next && "matrix.next" != ""
    env: { NOTE: "${{ run.id + matrix.note }}" }
    run: echo $MATRIX_NODE_VERSION
`)
	run := &ci.Run{ID: "r", Workflow: w}
	for i, want := range map[int]struct {
		name, image string
		timeout     time.Duration
		next        bool
		env         string
	}{
		0: {"Test (20, shard 0)", "node:20", 18 * time.Minute, false, "map[MATRIX_NEXT:false MATRIX_NODE_VERSION:20 MATRIX_NOTE: NOTE:r PART:1/2 SHARD_COUNT:2 SHARD_INDEX:0]"},
		3: {"Test (22, shard 1)", "node:22", 20 * time.Minute, true, `map[MATRIX_NEXT:true MATRIX_NODE_VERSION:22 MATRIX_NOTE:say "}}" NOTE:rsay "}}" PART:2/2 SHARD_COUNT:2 SHARD_INDEX:1]`},
	} {
		s, err := expr.RenderStep(run, &w.Steps[i])
		runs, ifErr := expr.Eval(s.If, expr.ForRun(run, s.ID))
		if err != nil || ifErr != nil || s.Name != want.name || s.Image != want.image || s.Timeout != want.timeout ||
			s.SoftFail.Any != want.next || runs != want.next || fmt.Sprint(s.Env) != want.env {
			t.Errorf("step %d: %+v, if is %v: %v, %v", i, s, runs, err, ifErr)
		}
		if len(s.Requires()) > 0 {
			t.Errorf("step %d needs a new agent: %+v", i, s)
		}
	}
}

func TestGroupOrder(t *testing.T) {
	t.Parallel()
	w := parse(t, preamble+`
steps:
  - { id: first }
  - { id: build, matrix: { os: [a, b] } }
  - { id: test, matrix: { os: [a, b] }, needs: "build-${{ matrix.os }}" }
  - { id: pack, needs: [build-b, build] }
  - { id: last }
finally:
  - { id: clean, shards: 2 }
  - { id: report }
`)
	got := map[string]string{}
	for _, s := range w.Steps {
		got[s.ID] = strings.Join(s.Needs, " ")
	}
	if d := cmp.Diff(map[string]string{
		"first": "", "build-a": "first", "build-b": "first", "test-a": "build-a", "test-b": "build-b", "pack": "build-b build-a",
		"last": "first build-a build-b test-a test-b pack", "clean-0": "", "clean-1": "", "report": "clean-0 clean-1",
	}, got); d != "" {
		t.Error(d)
	}
	if err := Select(w, []string{"build"}, []string{"build-a"}); err != nil {
		t.Error(err)
	}
	if got := w.StepIDs("test-b", "test", "first", "test"); !slices.Equal(got, words("test-b test-a first")) {
		t.Errorf("StepIDs: %v", got)
	}
}

// In a long file a step lists only the ends of the chains above it.
func TestLargeGroupsWaitForWhatIsAbove(t *testing.T) {
	t.Parallel()
	w := parse(t, preamble+"steps: [{id: a, shards: 150}, {id: b, shards: 150}, {id: c}]")
	for id, group := range map[string]string{"b-0": "a", "b-149": "a", "c": "b"} {
		if got := w.Step(id).Needs; !slices.Equal(got, w.StepIDs(group)) {
			t.Errorf("%s needs %v", id, got)
		}
	}
}

func numbers(n int) string {
	var list []string
	for i := range n {
		list = append(list, fmt.Sprint(i))
	}
	return "[" + strings.Join(list, ",") + "]"
}

func TestMatrixErrors(t *testing.T) {
	t.Parallel()
	hundred := numbers(100)
	for steps, want := range map[string]string{
		`{matrix: {a: ` + hundred + `,` + "\n b: " + hundred + `, c: ` + hundred + `}}`: ":4:2: error: with the axis b the matrix has 10000 combinations",
		`{id: t, shards: 21, matrix: ` + hundred + `}`:                                  ":3:17: error: step t expands the workflow to more than 2000 steps",
		`{shards: 2000}, {}`:                                       "more than 2000 steps",
		`{shards: 1000}, {shards: 1000}`:                           "more than 100000 ways",
		`{id: a, shards: 1000}, {shards: 1000, needs: a}`:          "more than 100000 ways",
		`{shards: 2000, run: ` + strings.Repeat("x", 10<<10) + `}`: "expands to more than 16 MiB",
		`{id: t, shards: 2, needs: t}`:                             "step t needs itself",
		`{id: t, shards: 2}, {id: t}`:                              "has the id t too",
		`{id: t, shards: 2}, {id: t, matrix: [a]}`:                 "has the id t already",
		`{id: t, shards: 2}, {id: t-1}`:                            "has the id t-1 already",
		`{matrix: {}, needs: nope}`:                                "no step has the id nope",
		`{shards: 0}`:                                              "from 1 to 2000",
		`{matrix: {a: []}}`:                                        "has no values",
		`{matrix: {a: [1, 1]}}`:                                    "twice",
		`{matrix: {a: [[1]]}}`:                                     "must be text",
		`{matrix: {a: [1], exclude: [{a: 1}]}}`:                    "no combinations",
		`{matrix: {a-b: [1], a_b: [1]}}`:                           "both be $MATRIX_A_B",
		`{matrix: {axes: {a: [1]}, b: [1]}}`:                       "unknown key b",
		`{matrix: ["${{ run.id }}"]}`:                              "not templated",
		`{matrix: x}`:                                              "must be a mapping",
		`{image: "a:${{ matrix.go }}"}`:                            "only in the keys of a step that has a matrix",
		`{matrix: [UPPER], image: "${{ matrix.value }}:1"}`:        "is not a valid image",
	} {
		refused(t, preamble+"steps: ["+steps+"]", Options{}, want)
	}
}

func TestCopiesShareOneWarning(t *testing.T) {
	t.Parallel()
	_, problems := Parse([]byte(oneStep(`matrix: {a: `+numbers(500)+`, exclude: {a: x}}, image: "i${{ matrix.a }}", if: matrix.a == 1`)), Options{})
	if len(problems) != 2 || problems[0].Code != codeExclude || problems[1].Code != codeLatest {
		t.Errorf("got %.1000v", problems.Error())
	}
}

func TestEnvironments(t *testing.T) {
	t.Parallel()
	const params = "params: {n: {type: integer, default: 1}, s: {default: a}}\n"
	w := parse(t, params+"environments: {dev: , prod: {params: {n: 6, s: b}}}\n"+oneStep(`env: {E: "${{ environment.name }}"}`))
	if got, err := EnvironmentParams(w, "prod", map[string]string{"s": "c"}); err != nil || fmt.Sprint(got) != "map[n:6 s:c]" {
		t.Errorf("prod: %v, %v", got, err)
	}
	if _, err := EnvironmentParams(w, "prodd", nil); err == nil || !strings.Contains(err.Error(), "did you mean prod?") {
		t.Errorf("an unknown environment: %v", err)
	}
	s, err := expr.RenderStep(&ci.Run{Workflow: w, Environment: "dev"}, &w.Steps[0])
	if err != nil || fmt.Sprint(s.Env) != "map[E:dev SLIPWAY_ENVIRONMENT:dev]" {
		t.Errorf("env: %v, %v", s.Env, err)
	}
	plain := parse(t, oneStep("env: [SLIPWAY_ENVIRONMENT=prod]"))
	if s, err := expr.RenderStep(&ci.Run{Workflow: plain}, &plain.Steps[0]); err != nil || len(s.Env) > 0 {
		t.Errorf("a workflow sets its own environment: %v, %v", s.Env, err)
	}
	for name, valid := range map[string]bool{"beta": true, "no good": false} {
		if _, err := EnvironmentParams(plain, name, nil); (err == nil) != valid {
			t.Errorf("%q without environments: %v", name, err)
		}
	}
	refused(t, params+"environments: {dev: {params: {n: many}}}\n"+oneStep("run: x"), Options{}, "not a whole number")
}

func TestTriggersChooseEnvironments(t *testing.T) {
	t.Parallel()
	const head = "params: {url: {}}\nenvironments: {dev: {params: {url: d}}, beta: {params: {url: b}}, prod: {params: {url: p}}, bare: }\n"
	on := parse(t, head+`
on:
  pull_request:
  push: { branches: main, tags: "v*", environment: prod }
  schedule: [{ cron: "0 3 * * *", environment: beta }, "0 4 * * *"]
  workflow: build
  environment: dev
`+oneStep("run: x")).On
	if got := fmt.Sprintln(on.Environments, on.Schedules[0].Environment, on.Schedules[1].Environment); got != "map[pull_request:dev push:prod tag:prod workflow:dev] beta dev\n" {
		t.Errorf("got %s", got)
	}
	refused(t, head+"on: {push: {environment: prd}}\n"+oneStep("run: x"), Options{}, "did you mean prod?")
	refused(t, head+"on: {push: {environment: bare}}\n"+oneStep("run: x"), Options{}, "without a value for the parameter url")
	refused(t, head+"on: {environment: dev}\n"+oneStep("run: x"), Options{}, "applies only to events")
}
