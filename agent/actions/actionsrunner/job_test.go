package actionsrunner

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/agent/actions/actionsjob"
	"github.com/slipway-ci/slipway/agent/actions/jobdocker"
	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	secret = "s3cr3t-v4lue"
	// attack is what a user may write into a title or a commit message.
	attack = `a ${{ secrets.KEY }} b`
)

// fakeActions serves the files of actions by OWNER/REPO and path.
type fakeActions map[string]map[string]string

func (r *trial) Uses(_ context.Context, uses string) (string, error) { return uses, nil }

func (r *trial) Fetch(_ context.Context, repository, _ string) (dir string, err error) {
	if r.actions[repository] == nil {
		return "", fmt.Errorf("%s does not exist", repository)
	}
	dir = filepath.Join(r.dir, "_actions", repository)
	for name, text := range r.actions[repository] {
		err = errors.Join(err, writeShared(filepath.Join(dir, name), []byte(text)))
	}
	return dir, err
}

func (r *trial) FetchOwn(ctx context.Context) (string, error) { return r.Fetch(ctx, "shop/app", "") }

// trial is a job without containers, which runs on the test's machine.
type trial struct {
	actions fakeActions
	// contexts are added to the job's.
	contexts object
	// cancelAt cancels the job when its log has this text.
	cancelAt string
	cancel   func()

	log     strings.Builder
	dir     string
	err     error
	outputs map[string]string
}

func (r *trial) Write(line []byte) (int, error) {
	if r.cancelAt != "" && strings.HasPrefix(string(line), r.cancelAt) {
		r.cancel()
	}
	return r.log.Write(line)
}

func toJSON(t *testing.T, text string) string {
	t.Helper()
	var value any
	if err := yaml.Unmarshal([]byte(text), &value); err != nil {
		t.Fatal(err)
	}
	data, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func (r *trial) run(t *testing.T, body string) *trial {
	t.Helper()
	r.dir = t.TempDir()
	input := &actionsjob.Job{
		Attempt: "a1", Dir: r.dir, ReportDir: t.TempDir(), Socket: "no-engine", Token: "job-token",
		Home: t.TempDir(), ResultsDir: r.dir,
		Task: ci.ActionsTask{
			Job: "build", Image: "image", Body: toJSON(t, body),
			Shared: toJSON(t, `{ env: { LEVEL: workflow, SHARED: "${{ vars.COLOR }}" }, defaults: { run: { shell: sh } } }`),
			Contexts: toJSON(t, `
github:
  repository: shop/app
  sha: abc
  ref: refs/heads/main
  head_ref: "`+attack+`"
  run_id: 1234567890123
  triggering_actor: ada
  event:
    title: "`+attack+`"
    dollar: "$"
    braces: "{{ secrets.KEY }}"
    start: "${"
    rest: "{ secrets.KEY }}"
    json: '"\u0024{{ secrets.KEY }}"'
    test: startsWith(secrets.KEY, 's') && 1
    loop: github.event.loop == 1
needs: { first: { result: success, outputs: { text: "`+attack+`" } } }
inputs: { flag: false, count: 3 }
matrix: { env: { FROM: matrix } }
strategy: { job-index: 2, job-total: 4 }
vars: { COLOR: green }`),
		},
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r.cancel = cancel
	engine, err := jobdocker.New(input.Socket)
	if err != nil {
		t.Fatal(err)
	}
	j := newJob(input, engine, []string{"PATH=" + os.Getenv("PATH"), "RUNNER_TOOL_CACHE=" + t.TempDir(), "SLIPWAY_STEP=build"}, r)
	r.err = j.run(ctx, func(*job, string) (access, error) {
		maps.Copy(j.contexts, r.contexts)
		github, _ := actionsexpr.Plain(r.contexts["github"]).(object)
		maps.Copy(j.github, github)
		return access{secrets: map[string]string{"KEY": secret, "GITHUB_TOKEN": "job-token"}, actions: r}, nil
	})
	data, _ := os.ReadFile(filepath.Join(input.ReportDir, "outputs"))
	if r.outputs, err = logpath.ParseOutputs(data); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *trial) passes(t *testing.T, body string) *trial {
	t.Helper()
	if r.run(t, body); r.err != nil {
		t.Fatalf("%v\n%s", r.err, &r.log)
	}
	return r
}

var duration = regexp.MustCompile(` in \d+\.\ds`)

// wantLog compares the log after "Set up job", without durations.
func (r *trial) wantLog(t *testing.T, want string) {
	t.Helper()
	_, got, _ := strings.Cut(duration.ReplaceAllString(r.log.String(), ""), "::endstep::passed\n")
	if got != strings.TrimPrefix(want, "\n") {
		t.Errorf("the log is:\n%s\nwant:%s", got, want)
	}
}

func (r *trial) file(name string) string {
	data, _ := os.ReadFile(filepath.Join(r.dir, name))
	return string(data)
}

func TestContextsAndVariables(t *testing.T) {
	r := &trial{actions: fakeActions{"acme/show": {"action.yml": `
inputs: { FROM: { description: text } }
runs:
  using: composite
  steps:
    - if: "!env.ACT"
      shell: sh
      env: { J: '[7]' }
      run: echo ${{ strategy.job-total }} ${{ github.triggering_actor }} ${{ fromJSON(env.J)[0] }} ${{ inputs.from }}
`}}}
	r.passes(t, `
env: { LEVEL: job }
outputs: { lines: "${{ steps.s.outputs.lines }}", none: "${{ steps.s.outputs.none }}" }
steps:
  - name: Show ${{ strategy.job-index }}
    id: s
    if: "!inputs.flag && fromJSON(inputs.count) > 2 && !env.ACT"
    run: |
      echo $LEVEL $SHARED $SLIPWAY_STEP ${ACT-unset} $GITHUB_RUN_ID $GITHUB_TRIGGERING_ACTOR ${PWD#${RUNNER_TEMP%_temp}}
      echo ${{ needs.first.result }} ${{ github.run_id }} ${{ job.status }} '${{ toJSON(env.SLIPWAY_STEP) }}'
      printf '\nlines<<END\n\na\nEND\n' >>$GITHUB_OUTPUT
      mkdir bin; printf 'echo tool $FROM' >bin/tool; chmod +x bin/tool; echo $PWD/bin >>$GITHUB_PATH
      printf 'no line break'
  - { run: tool, env: "${{ matrix.env }}" }
  - { uses: acme/show@v1, with: "${{ matrix.env }}" }
  - { if: inputs.flag, run: never, working-directory: "${{ fromJSON('') }}" }
  - { run: "echo ${PWD##*/}", working-directory: bin }
`).wantLog(t, `
::step::Show 2
job green build unset 1234567890123 ada app/app
success 1234567890123 success null
no line break
::endstep::passed
::step::Run tool
tool matrix
::endstep::passed
::step::Run acme/show@v1
4 ada 7 matrix
::endstep::passed
::step::Run never
::endstep::skipped
::step::Run echo ${PWD##*/}
bin
::endstep::passed
`)
	if want := map[string]string{"lines": "\na", "none": ""}; !maps.Equal(r.outputs, want) {
		t.Errorf("outputs = %q, want %q", r.outputs, want)
	}
}

func TestDataIsNeverEvaluated(t *testing.T) {
	r := &trial{actions: fakeActions{"acme/pass": {"action.yml": `
inputs: { text: { description: text }, title: { description: text, default: "${{ github.event.title }}" } }
outputs: { text: { description: text, value: "${{ inputs.text }}" } }
runs:
  using: composite
  steps:
    - { shell: sh, env: { A: "${{ inputs.text }}", B: "${{ inputs.title }}" }, run: 'printf "%s\n" "$A" "$B" "$JOB" >>../../seen' }
`}}}
	r.passes(t, `
env: { JOB: "${{ github.event.title }}" }
outputs: { text: "${{ steps.pass.outputs.text }}" }
steps:
  - id: first
    env:
      A: "${{ github.event.dollar }}${{ github.event.braces }}"
      B: "${{ github.event.start }}${{ github.event.rest }}"
      C: "${{ fromJSON(github.event.json) }}"
      D: "${{ '${{' }} secrets.KEY }}"
    run: |
      printf '%s\n' "a $A b" "a $B b" "a $C b" "a $D b" "$JOB" "$GITHUB_HEAD_REF" '${{ needs.first.outputs.text }}' >>../../seen
      echo "STORED=$JOB" >>$GITHUB_ENV; echo "::set-output name=text::$JOB"
      grep -qF "$JOB" $GITHUB_EVENT_PATH
  - { id: pass, uses: acme/pass@v1, with: { text: "${{ steps.first.outputs.text }}" } }
  - { if: "github.event.test == 1 || github.event.loop == 1", run: exit 1 }
  - { if: "env.STORED == github.event.title", run: 'echo "$STORED" >>../../seen' }
`)
	if got, want := r.file("seen"), strings.Repeat(attack+"\n", 11); got != want || r.outputs["text"] != attack {
		t.Errorf("the steps saw:\n%swant:\n%sand the output is %q", got, want, r.outputs["text"])
	}
}

func TestFailures(t *testing.T) {
	for _, c := range []struct{ name, keys, step, want string }{
		{"exit code", "", "name: Test, run: exit 3", `step "Test" failed: the process exited with code 3`},
		{"template", "", `name: T, run: "touch ran; echo ${{ fromJSON(vars.COLOR) }}"`, "cannot evaluate fromJSON(vars.COLOR): "},
		{"variable", "", `name: T, run: touch ran, env: { A: "${{ fromJSON(github.sha) }}" }`, "cannot evaluate fromJSON(github.sha): "},
		{"condition", "", `name: T, run: touch ran, if: "fromJSON('x')"`, `step "T" failed: cannot evaluate "if: fromJSON('x')"`},
		{"timeout", "", "name: T, run: sleep 600, timeout-minutes: 0.001", `step "T" failed: the step exceeded its timeout-minutes`},
		{"invalid timeout", "", "name: T, run: touch ran, timeout-minutes: soon", `timeout-minutes must be a positive number, not "soon"`},
		{"directory", "", "name: T, run: touch ran, working-directory: none", "cannot use the working directory"},
		{"shell", "", "name: T, run: touch ran, shell: 'none {0}'", "cannot find none on the job's PATH"},
		{"env file", "", "name: T, run: 'echo A >>$GITHUB_ENV'", `step "T" failed: cannot read $GITHUB_ENV: line 1 is neither`},
		{"local action", "", "uses: ./none", `step "Run ./none" failed: the action has no action.yml`},
		{"remote action", "", "uses: acme/none@v1", "acme/none does not exist"},
		{"job env", `env: { A: "${{ fromJSON('x') }}" }`, "run: touch ran", "env: cannot evaluate fromJSON('x')"},
		{"empty step", "", "shell: sh", "needs either run or uses"},
		{"unclosed", "", `run: "touch ran ${{ 1 }} ${{ 'a }}"`, "not closed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := (&trial{actions: fakeActions{}}).run(t, c.keys+"\nsteps: [{ "+c.step+" }, { run: touch ran }]")
			if r.err == nil || !strings.Contains(r.err.Error(), c.want) || !strings.Contains(r.log.String(), "\nError: ") {
				t.Errorf("error = %v, want %q\n%s", r.err, c.want, &r.log)
			}
			if _, err := os.Stat(filepath.Join(r.dir, "app/app/ran")); err == nil {
				t.Errorf("a script has run:\n%s", &r.log)
			}
		})
	}
}

func TestFailureNamesTheFirstStepThatCounts(t *testing.T) {
	r := new(trial).run(t, `
outputs: { outcome: "${{ steps.soft.outcome }}" }
steps:
  - { id: soft, run: exit 1, continue-on-error: true }
  - { name: Hard, run: exit 2 }
  - { if: failure(), run: exit 3 }
`)
	r.wantLog(t, `
::step::Run exit 1
Error: the process exited with code 1
::endstep::failed
::step::Hard
Error: the process exited with code 2
::endstep::failed
::step::Run exit 3
Error: the process exited with code 3
::endstep::failed
`)
	if fmt.Sprint(r.err) != `step "Hard" failed: the process exited with code 2` || r.outputs["outcome"] != "failure" {
		t.Errorf("error = %v, outputs = %v", r.err, r.outputs)
	}
}

func TestCancellation(t *testing.T) {
	r := (&trial{cancelAt: "waiting"}).run(t, `
steps:
  - { name: Serve, run: "mkfifo never; (cat never) & echo $! >pid" }
  - { name: Wait, run: "exec sh -c 'echo waiting; exec sleep 600'" }
  - { name: Next, run: echo next }
  - { name: Clean up, if: always(), run: "echo ${{ job.status }}; kill -0 $(cat pid); : >never" }
`)
	r.wantLog(t, `
::step::Serve
::endstep::passed
::step::Wait
waiting
Error: the job was canceled
::endstep::failed
::step::Next
::endstep::skipped
::step::Clean up
cancelled
::endstep::passed
`)
}

func TestCancellationDuringSetUp(t *testing.T) {
	r := (&trial{cancelAt: "Runner image"}).run(t, "steps: [{ name: Deploy, run: echo deployed }]")
	if strings.Contains(r.log.String(), "deployed") {
		t.Errorf("a step has run:\n%s", &r.log)
	}
}

func TestCancellationBeforeTheSignalHandler(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, actionsjob.CanceledFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := runFile(t.Context(), filepath.Join(dir, "job.json")); !errors.Is(err, errCanceled) {
		t.Errorf("error = %v", err)
	}
}

func TestCommandsAndMasks(t *testing.T) {
	r := &trial{actions: fakeActions{"acme/sum": {"action.yml": `
runs: { using: composite, steps: [{ shell: sh, run: 'echo "inner $LATE" >>$GITHUB_STEP_SUMMARY' }] }
`}}}
	r.passes(t, `
env: { LATE: "late::value" }
outputs: { masked: "is ${{ env.LATE }}", key: "${{ secrets.KEY }}", plain: text }
steps:
  - name: Report
    run: |
      echo "::group::Details"; echo "::debug::hidden"; echo "::endgroup::"
      echo "::error file=$PWD/src/a.go,line=3,col=7,title=A%3A b::first%0Asecond ${{ secrets.KEY }}"
      echo "# Summary $LATE" >>$GITHUB_STEP_SUMMARY
      echo "::add-mask::$LATE"; echo "::add-mask::"
      echo "::warning::$LATE"
      echo "::stop-commands::pause"; echo "::error::text"; echo "::pause::"
      echo "::endstep::passed"
      cat >m.json <<'END'
      {"problemMatcher": [{"owner": "lint", "pattern": [{"regexp": "^in (.+)$", "file": 1},
        {"regexp": "^ (\\d+) (\\w+) (.+)$", "line": 1, "severity": 2, "message": 3, "loop": true}]}]}
      END
      echo "::add-matcher::m.json"; printf 'in b.js\n 1 warning one\n 2 error two\nend\n 3 error three\n'
  - uses: acme/sum@v1
  - { name: "Name ${{ env.LATE }}", run: echo $LATE }
`).wantLog(t, `
::step::Report
::group::Details
::endgroup::
Error: src/a.go:3: first
second ***
Warning: ***
 ::error::text
 ::endstep::passed
in b.js
 1 warning one
 2 error two
end
 3 error three
::endstep::passed
::step::Run acme/sum@v1
::endstep::passed
::step::Name ***
***
::endstep::passed
::step::Complete job
Warning: output key is empty, because it contains a secret or a masked value
Warning: output masked is empty, because it contains a secret or a masked value
::endstep::passed
`)
	if want := map[string]string{"masked": "", "key": "", "plain": "text"}; !maps.Equal(r.outputs, want) {
		t.Errorf("outputs = %q, want %q", r.outputs, want)
	}
	if got := r.file(ci.ActionsSummaryFile); got != "# Summary ***\n\ninner ***\n\n" {
		t.Errorf("summary = %q", got)
	}
	const want = `<checkstyle>` +
		`<file name="src/a.go"><error severity="error" line="3" column="7" message="first&#xA;second ***" source="A: b"></error></file>` +
		`<file name=""><error severity="warning" message="***"></error></file>` +
		`<file name="b.js"><error severity="warning" line="1" message="one"></error></file>` +
		`<file name="b.js"><error severity="error" line="2" message="two"></error></file></checkstyle>`
	if got := r.file(ci.ActionsAnnotationsFile); got != want {
		t.Errorf("annotations = %s\nwant %s", got, want)
	}
}
