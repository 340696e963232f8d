package actions

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/spec"
)

func TestForecast(t *testing.T) {
	t.Parallel()
	abbreviations := strings.NewReplacer("MAKE", "runs-on: ubuntu-latest, steps: [run: make]", "LINUX", "runs-on: ubuntu-latest",
		"SCAN", "uses: github/codeql-action/init@v3", "ON_OS", `runs-on: "${{ matrix.os }}"`)
	library := spec.IncludeFunc(func(file spec.Include) ([]byte, error) {
		if file.File == "/"+LockPath {
			return nil, ErrNoFile
		}
		return []byte(`{on: {workflow_call: {inputs: {os: {type: string}}}}, jobs: {in: {runs-on: "${{ inputs.os }}", steps: [run: make]}}}`), nil
	})
	const systems = "strategy: {matrix: {os: [ubuntu-22.04, ubuntu-24.04, macos-15]}}"
	for name, c := range map[string]struct {
		on, jobs, want string
		passes         bool
	}{
		"matrix":                {jobs: "a: {" + systems + ", ON_OS, steps: [run: make]}", want: "a runs 2, a unsupported 1", passes: true},
		"only another system":   {jobs: "a: {runs-on: macos-15, steps: [run: make]}", want: "a unsupported 1"},
		"behind another system": {jobs: "b: {needs: a, if: always(), MAKE}, a: {runs-on: macos-15, steps: [run: x]}", want: "a unsupported 1, b held_back 1"},
		"behind a failure": {
			jobs: "a: {LINUX, steps: [SCAN]}, b: {needs: a, MAKE}, c: {needs: b, if: always(), MAKE}", want: "a fails 1, b held_back 1, c runs 1",
		},
		"tolerated job":     {jobs: "a: {LINUX, continue-on-error: true, steps: [SCAN]}, b: {needs: a, MAKE}", want: "a fails 1, b runs 1", passes: true},
		"tolerated step":    {jobs: "a: {LINUX, steps: [{SCAN, continue-on-error: true}]}", want: "a runs 1", passes: true},
		"tolerated command": {jobs: "a: {LINUX, steps: [run: cargo -V || true]}", want: "a runs 1", passes: true},
		"step for tags":     {jobs: "a: {LINUX, steps: [{SCAN, if: github.ref_type == 'tag'}]}", want: "a runs 1", passes: true},
		"step of one combination": {
			jobs: "a: {LINUX, strategy: {matrix: {v: [1, 2]}}, steps: [{SCAN, if: matrix.v == 2 && github.event_name == 'push'}]}", want: "a runs 1, a fails 1",
		},
		"program of no image": {jobs: "a: {LINUX, steps: [uses: actions/checkout@v4, run: terraform plan]}", want: "a fails 1"},
		"step not for forks":  {jobs: "a: {LINUX, steps: [{SCAN, if: github.repository == 'o/r'}]}", want: "a fails 1"},
		"own container":       {jobs: "a: {LINUX, container: rust, steps: [run: cargo test]}", want: "a runs 1", passes: true},
		"own runner":          {jobs: "a: {runs-on: gpu, steps: [run: make]}", want: "a fails 1"},
		"ID token":            {jobs: "a: {LINUX, permissions: {id-token: write}, steps: [run: npm publish]}", want: "a fails 1"},
		"stored key": {
			jobs: `a: {LINUX, permissions: {id-token: write}, env: {NODE_AUTH_TOKEN: "${{ secrets.A }}"}, steps: [run: npm publish]}`, want: "a runs 1", passes: true,
		},
		"no event": {on: "issues", jobs: "a: {MAKE}", want: "a skipped 1"},
		"job for another event": {
			on: "[push, issues]", jobs: "a: {if: github.event_name == 'issues', MAKE}, b: {needs: a, MAKE}", want: "a skipped 1, b skipped 1",
		},
		"computed axis": {
			jobs: `a: {strategy: {matrix: {os: [ubuntu-latest], v: "${{ fromJSON(vars.V) }}"}}, ON_OS, steps: [run: make]}`, want: "a runs 1", passes: true,
		},
		"computed runner": {jobs: `a: {runs-on: "${{ vars.RUNNER }}", steps: [run: make]}`, want: "a unknown 1"},
		"called workflow": {
			jobs: "a: {" + systems + `, uses: ./.github/workflows/lib.yml, with: {os: "${{ matrix.os }}"}}, b: {needs: a, MAKE}`,
			want: "a/in runs 2, a/in unsupported 1, b held_back 1",
		},
		"remote workflow": {jobs: "a: {uses: o/r/.github/workflows/x.yml@v1}, b: {MAKE}", want: "a unknown 1, b runs 1"},
	} {
		t.Run(name, func(t *testing.T) {
			src := "on: " + cmp.Or(c.on, "push") + "\njobs: {" + abbreviations.Replace(c.jobs) + "}"
			f := Predict([]byte(src), spec.Options{File: "ci.yml", Include: library})
			var got []string
			for _, job := range f.Jobs {
				got = append(got, fmt.Sprintf("%s %s %d", job.Job, job.Verdict, job.Combinations))
			}
			if strings.Join(got, ", ") != c.want || f.CanPass != c.passes {
				t.Errorf("got %+v, want %s", f, c.want)
			}
		})
	}
}
