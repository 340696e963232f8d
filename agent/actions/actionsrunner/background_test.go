package actionsrunner

import (
	"fmt"
	"strings"
	"testing"
)

func TestBackgroundSteps(t *testing.T) {
	const await = `until [ -e %s ]; do sleep 0.01; done`
	servers := ""
	for i := range maxBackground {
		servers += fmt.Sprintf("\n- { id: s%d, background: true, run: '"+await+"' }", i, "stop")
	}
	for _, c := range []struct{ name, steps, cancelAt, want, failure string }{
		{name: "results appear at the wait", want: "before\nafter 1 success back front /tools\n", steps: `
- id: a
  background: true
  run: echo n=1 >>$GITHUB_OUTPUT; echo A=back >>$GITHUB_ENV; echo /tools >>$GITHUB_PATH; touch written
- run: ` + fmt.Sprintf(await, "written") + `; echo LEVEL=front >>$GITHUB_ENV
- run: echo before $A ${{ steps.a.outcome }} >>seen
- wait: [A]
- run: echo after ${{ steps.a.outputs.n }} ${{ steps.a.outcome }} $A $LEVEL ${PATH%%:*} >>seen`},
		{name: "a group runs concurrently", want: "ping\nnext\n", steps: `
- run: mkfifo pipe
- parallel: [{ background: true, run: cat pipe >>seen }, { background: true, run: echo ping >pipe }]
- run: echo next >>seen`},
		{name: "a failure counts from the wait", want: "before\n", failure: `step "A" failed: the process exited with code 3`, steps: `
- { name: A, background: true, run: exit 3 }
- run: echo before >>seen
- wait-all: true
- run: echo after >>seen`},
		{name: "a failure without a wait", failure: "code 3", steps: `[{ background: true, run: exit 3 }]`},
		{name: "continue-on-error of the step", want: "failure\n", steps: `
- { id: a, background: true, run: exit 3, continue-on-error: true }
- wait: [a]
- run: echo ${{ steps.a.outcome }} >>seen`},
		{name: "continue-on-error of the wait", want: "after\n", failure: "code 3", steps: `
- { id: a, background: true, run: exit 3 }
- { wait: [a], continue-on-error: true }
- run: echo after >>seen`},
		{name: "cancel", want: "cancelled\n", steps: `
- { id: a, background: true, run: 'echo $$ >p; mv p pid; exec sleep 600' }
- run: ` + fmt.Sprintf(await, "pid") + `
- cancel: a
- run: kill -0 $(cat pid) || echo ${{ steps.a.outcome }} >>seen`},
		{name: "cancel runs after a failure", failure: "code 4", steps: `
- { id: a, background: true, run: exec sleep 600 }
- run: exit 4
- { background: true, run: echo skipped >>seen }
- cancel: a`},
		{name: "timeout", failure: "timeout-minutes", steps: `[{ background: true, run: exec sleep 600, timeout-minutes: 0.001 }]`},
		{name: "canceled job", cancelAt: "[A] up", failure: "job was canceled", steps: `
- { name: A, background: true, run: echo up; exec sleep 600 }`},
		{name: "limit", want: "later\n", steps: servers + `
- { id: never, background: true, run: echo never >>seen }
- { background: true, run: test -e stop; echo later >>seen }
- cancel: never
- run: touch stop`},
		{name: "a composite action sees its own variables", want: "inner\ninner\n", steps: `
- parallel: [{ background: true, uses: acme/env@v1 }]
- run: echo $A >>seen`},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := &trial{cancelAt: c.cancelAt, actions: fakeActions{"acme/env": {"action.yml": `
runs: { using: composite, steps: [{ shell: sh, run: echo A=inner >>$GITHUB_ENV }, { shell: sh, run: echo $A >>seen }] }`}}}
			r.run(t, "steps: "+c.steps)
			got := r.file("app/app/seen")
			if got != c.want || (r.err == nil) != (c.failure == "") || !strings.Contains(fmt.Sprint(r.err), c.failure) {
				t.Errorf("the steps wrote %q, want %q; error = %v, want %q\n%s", got, c.want, r.err, c.failure, &r.log)
			}
		})
	}
}

func TestStoppedCommandsDoNotAffectAnotherStepsMask(t *testing.T) {
	log := new(trial).passes(t, `
env: { V: hidden }
steps:
  - run: mkfifo a b
  - { name: Login, background: true, run: 'cat a; echo "::add-mask::$V"; echo is $V; : >b' }
  - run: 'echo ::stop-commands::token; : >a; cat b'
`).log.String()
	if strings.Contains(log, "hidden") || !strings.Contains(log, "[Login] is ***\n") {
		t.Error(log)
	}
}
