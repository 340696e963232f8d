package expr

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// One tenant's expressions must not keep the leader from the work of all others, nor
// fill its memory.
func TestWorkIsBounded(t *testing.T) {
	t.Parallel()
	run := testRun()
	run.Params["notes"] = strings.Repeat("a", 64<<10)
	scope := ForRun(run, "build")
	pattern := `ref.name matches "` + strings.Repeat("a|", 20) + `(b{50}){12}"`
	for src, refused := range map[string]bool{
		`params.notes contains "b" || params.notes == ""`: false,
		pattern: false,
		strings.Repeat(`ref.name matches "^(main|release/.*)$" && `, 60) + "true":             false,
		strings.Repeat("params.notes + ", 100) + `"" == "b"`:                                  true,
		strings.Repeat(pattern+" || ", 10) + "false":                                          true,
		`replace(run.sha, "0", "` + strings.Repeat("x", 4000) + `") == ""`:                    true,
		strings.Repeat("lower(", 300) + "params.notes" + strings.Repeat(")", 300) + ` == "b"`: true,
		strings.Repeat("lower(", 300) + "ref.name" + strings.Repeat(")", 300) + ` == "b"`:     false,
	} {
		_, err := Eval(src, scope)
		if (err != nil) != refused || err != nil && ci.KindOf(err) != ci.Invalid {
			t.Errorf("%.60s: %v", src, err)
		}
	}
	step := &ci.Step{ID: "build", Executor: ci.ExecutorProcess, Run: "true", Env: map[string]string{}}
	for n := range 40 { // short values that are made of long ones
		step.Env[fmt.Sprint("V", n)] = "${{ len(params.notes) }}"
	}
	if _, err := RenderStep(run, step); ci.KindOf(err) != ci.Invalid {
		t.Errorf("%d variables: %v", len(step.Env), err)
	}
	step.Env = map[string]string{}
	for n := range 10 {
		step.Env[fmt.Sprint("V", n)] = "${{ " + pattern + " }}"
	}
	if _, err := RenderStep(run, step); ci.KindOf(err) != ci.Invalid {
		t.Errorf("%d patterns: %v", len(step.Env), err)
	}
	// Where a step runs is said in few words.
	step.Env, step.Tags = nil, map[string]string{"arch": "${{ " + pattern + " }}"}
	for name, render := range map[string]func(*ci.Run, *ci.Step) (ci.Step, error){"step": RenderStep, "place": RenderPlace} {
		if _, err := render(run, step); ci.KindOf(err) != ci.Invalid {
			t.Errorf("%s: %v", name, err)
		}
	}
}
