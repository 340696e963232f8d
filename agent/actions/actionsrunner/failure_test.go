package actionsrunner

import (
	"fmt"
	"strings"
	"testing"
)

// localAction returns the steps that create a composite action of the repository and use it.
func localAction(steps string) string {
	return fmt.Sprintf(`steps: [{ env: { A: %q }, run: 'mkdir c; echo "$A" >c/action.yml' }, { name: Use, uses: ./c }]`,
		"runs: { using: composite, steps: ["+steps+"] }")
}

func TestCompositeActionStopsAtAnyFailure(t *testing.T) {
	for step, want := range map[string]string{
		"uses: acme/none@v1":                        "cannot fetch the action acme/none@v1: acme/none does not exist",
		"uses: acme/bad":                            "is not an action",
		"uses: acme/bad@v1":                         "cannot read the action acme/bad@v1: action.yml:",
		"uses: acme/bad/dir@v1":                     `the action's repository has no action.yml, action.yaml or Dockerfile in "dir"`,
		"uses: ./none":                              "needs actions/checkout first",
		"shell: sh, run: echo bad >>$GITHUB_OUTPUT": "cannot read $GITHUB_OUTPUT",
		"shell: sh, run: exit 1":                    "exited with code 1",
	} {
		t.Run(step, func(t *testing.T) {
			r := (&trial{actions: fakeActions{"acme/bad": {"action.yml": "["}}}).run(t,
				localAction("{ "+step+" }, { shell: sh, run: echo PUBLISHED }, { shell: sh, run: echo HANDLED, if: failure() }"))
			log := r.log.String()
			starts := !strings.Contains(step, "acme/") // remote actions are fetched before the first step
			if !strings.Contains(fmt.Sprint(r.err), want) || strings.Contains(log, "PUBLISHED") || strings.Contains(log, "HANDLED") != starts ||
				strings.Count(log, "Error: ") != 1 {
				t.Errorf("error = %v, want %q\n%s", r.err, want, log)
			}
		})
	}
}

func TestMissingNestedActionFailsTheSetUp(t *testing.T) {
	r := &trial{actions: fakeActions{"acme/outer": {"action.yml": "runs: { using: composite, steps: [{ uses: acme/none@v1 }] }"}}}
	r.run(t, "steps: [{ run: echo first }, { uses: acme/outer@v1 }]")
	if !strings.HasPrefix(fmt.Sprint(r.err), "cannot fetch the action acme/none@v1") || strings.Contains(r.log.String(), "first") {
		t.Errorf("error = %v\n%s", r.err, &r.log)
	}
}

func TestContinueOnErrorCoversMalformedFiles(t *testing.T) {
	const steps = `{ id: a, shell: sh, run: 'echo bad >>$GITHUB_OUTPUT; echo bad >>$GITHUB_ENV', continue-on-error: true },
  { shell: sh, run: echo NEXT, if: "steps.a.outcome == 'failure' && steps.a.conclusion == 'success'" }`
	for _, body := range []string{"steps: [" + steps + "]", localAction(steps)} {
		if log := new(trial).passes(t, body).log.String(); !strings.Contains(log, "\nNEXT\n") || !strings.Contains(log, "Error: cannot read $") {
			t.Errorf("the log is:\n%s", log)
		}
	}
}

func TestFailureQuotesTheStepsOwnError(t *testing.T) {
	for steps, want := range map[string]string{
		`{ shell: sh, run: 'echo "::error::too low: ` + secret + `%0Amore"; exit 1' },
		{ shell: sh, run: echo, if: always() }`: "too low: *** more",

		`{ shell: sh, run: 'echo ::error::a; exit 1', continue-on-error: true }, { shell: sh, run: 'echo ::error::b' },
		{ shell: sh, run: exit 2 }`: "the process exited with code 2",
	} {
		if r := new(trial).run(t, localAction(steps)); fmt.Sprint(r.err) != `step "Use" failed: `+want {
			t.Errorf("error = %v, want %q", r.err, want)
		}
	}
}

func TestJobExitsAsItsFailedStep(t *testing.T) {
	for name, c := range map[string]struct {
		steps string
		code  int
	}{
		"an exit code":      {`{ shell: sh, run: exit 3 }, { shell: sh, run: echo, if: always() }`, 3},
		"with a message":    {`{ shell: sh, run: 'echo ::error::a; exit 4' }`, 4},
		"without a process": {`{ uses: ./none }`, 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := new(trial).run(t, localAction(c.steps))
			if exitCodeOf(r.err) != c.code {
				t.Errorf("the exit code is %d for %v", exitCodeOf(r.err), r.err)
			}
		})
	}
}

func TestJSONOfContexts(t *testing.T) {
	r := &trial{actions: fakeActions{"acme/json": {"action.yml": `
inputs: { a: { description: text, default: "${{ toJSON('<') }}" } }
outputs: { a: { description: text, value: "${{ toJSON(inputs.a) }}" } }
runs:
  using: composite
  steps:
    - if: contains(toJSON('R&D'), 'R&D') && fromJSON(toJSON('__OUTPUT__OUTPUT__')) == '__OUTPUT__OUTPUT__'
      shell: sh
      run: printf '%s\n' '${{ inputs.a }}' '${{ toJSON('>& \u003c') }}' '${{ toJSON(github.event.title) }}'
`}}}
	r.passes(t, `
steps:
  - uses: acme/json@v1
  - { name: Show, env: { J: "${{ toJSON(job) }}" }, run: echo $J }
`).wantLog(t, `
::step::Run acme/json@v1
"<"
">& \\u003c"
"`+attack+`"
::endstep::passed
::step::Show
{ "status": "success" }
::endstep::passed
`)
}
