package actions

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

func TestAdvice(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, steps, want string }{
		{"missing tool", "run: until nc -z db 1; do sleep 1; done", "lacks the program for nc"},
		{"installed tool", "uses: actions/setup-go@v5, run: go test", ""},
		{"a word in text", "run: echo ready to go now", ""},
		{"systemd", "run: sudo systemctl start mysql", "no systemd"},
		{"gh", "run: apt update; apt install -y gh; gh pr list", "gh cannot use the job's token"},
		{"pull requests", "uses: peter-evans/create-pull-request@v7", "cannot open pull requests"},
		{"own token", `{ uses: peter-evans/create-pull-request@v7, with: { token: "${{ secrets.PAT }}" } }`, ""},
		{"ghcr.io", `{ uses: docker/login-action@v3, with: { password: "${{ secrets.GITHUB_TOKEN }}" } }`, "refuses the job's token"},
		{"checkout without code", "uses: actions/checkout@v1", "use v2 or later"},
		{"git context", "uses: docker/build-push-action@v6", "fetches from the forge"},
		{"toolchain", "run: sudo -u ci env A=1 cargo test", "lacks the program for cargo"},
		{"program of the image", "run: jq . a | zstd", ""},
		{"installed package", "run: apt-get update; apt-get install -y ninja-build; ninja", ""},
		{"another package", "run: apt-get update; apt-get install -y libgtk-3-dev; cmake .", "lacks the program for cmake"},
		{"no package lists", "run: sudo apt-get install -y valgrind", "apt-get update"},
		{"system Python", "run: pip install tox", "setup-python"},
		{"own Python", "uses: actions/setup-python@v5, run: pip install tox", ""},
		{"cache input", "{ uses: actions/setup-java@v4, with: { cache: maven } }, run: mvn verify", "lacks the program for mvn"},
		{"program of an action", "{ uses: actions/setup-node@v4, with: { cache: yarn } }", "lacks the program for yarn"},
		{"corepack", "run: corepack enable; yarn", ""},
		{"local action", "uses: ./.github/prepare, run: cargo test", ""},
		{"shell", "{ run: ls, shell: pwsh }", "lacks the program for pwsh"},
		{"step for Windows", "{ run: ls, shell: pwsh, if: runner.os == 'Windows' }", ""},
		{"here document", `run: "cat <<E\ngo away\nE"`, ""},
		{"PyPI", "uses: pypa/gh-action-pypi-publish@release/v1", "PyPI does not accept"},
		{"PyPI with a key", `{ uses: pypa/gh-action-pypi-publish@v1, with: { password: "${{ secrets.KEY }}" } }`, ""},
		{"provenance", `{ run: pnpm -r publish --provenance, env: { NODE_AUTH_TOKEN: "${{ secrets.KEY }}" } }`, "provenance needs"},
		{"crates.io", "uses: rust-lang/crates-io-auth-action@v1", "crates.io does not accept"},
		{"GraphQL", "{ uses: actions/github-script@v7, with: { script: await github.graphql(q) } }", "cannot call graphql"},
		{"refused route", "{ uses: actions/github-script@v7, with: { script: github.rest.pulls.create(a) } }", "cannot call pulls.create"},
		{"allowed route", "{ uses: actions/github-script@v7, with: { script: github.rest.issues.createComment(a) } }", ""},
		{"token of another service", `{ uses: changesets/action@v1, env: { NPM_TOKEN: "${{ secrets.KEY }}" } }`, "cannot open pull requests"},
		{"check by name", "uses: lewagon/wait-on-check-action@v1", "one status for each workflow"},
		{"package of the image", "run: apt-get install libssl-dev", ""},
		{"apt's prompt", "run: apt update; apt install valgrind", "add -y"},
		{"sudo's PATH", "run: sudo npm i -g a", "sudo does not find npm"},
		{"emulators", "uses: docker/setup-qemu-action@v3", "install QEMU on the hosts"},
		{"virtual machine", "uses: vmactions/openbsd-vm@v1", "/dev/kvm"},
		{"GitHub Packages", `{ run: npm publish, env: { NODE_AUTH_TOKEN: "${{ github.token }}" } }`, "no other service accepts"},
		{"first parent", "run: git diff HEAD^1 HEAD", "not the base"},
		{"merge commit", `run: "echo ${{ gitea.event.pull_request.merge_commit_sha }}"`, "is empty"},
	} {
		t.Run(c.name, func(t *testing.T) {
			text := "on: pull_request\njobs: { j: { runs-on: ubuntu-latest, steps: [" + c.steps + "] } }"
			_, problems := Parse([]byte(text), spec.Options{File: "ci.yml"}, nil)
			if len(problems) != min(len(c.want), 1) || !strings.Contains(fmt.Sprint(problems), c.want) {
				t.Errorf("got %v, want %q", problems, c.want)
			}
		})
	}
}

func TestCountsOfAPullRequestAreRefused(t *testing.T) {
	t.Parallel()
	text := "on: pull_request\njobs: { j: { if: github.event.pull_request.changed_files > 0, " + anyJob + " } }"
	w, problems := Parse([]byte(text), spec.Options{File: "ci.yml"}, nil)
	if w != nil || !strings.Contains(fmt.Sprint(problems), "changed_files is not supported") {
		t.Errorf("a job that would always be skipped gives the problems %v", problems)
	}
}

func TestNumberInputIsNoFreeText(t *testing.T) {
	t.Parallel()
	w := mustParse(t, "on: { workflow_dispatch: { inputs: { n: { type: number } } } }\njobs: { j: { "+anyJob+" } }", nil)
	for value, valid := range map[string]bool{"": true, "-3.5": true, "3; id": false, "3\n": false} {
		if _, err := start(w, map[string]string{"n": value}); (err == nil) != valid || w.Params[0].FreeText() {
			t.Errorf("%q: %v", value, err)
		}
	}
}

func TestJobsBehindAnotherSystem(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, keys string
		leaveOut   bool
		want       ci.RunState
		runs       bool
	}{
		{name: "held back", keys: "runs-on: ubuntu-latest", want: ci.RunFailed},
		{name: "held back by its result", keys: `runs-on: ubuntu-latest, if: "needs.build.result == 'success'"`, want: ci.RunFailed},
		{name: "not wanted anyway", keys: `runs-on: ubuntu-latest, if: "github.ref_type == 'tag'"`, want: ci.RunPassed},
		{name: "for another system too", keys: "runs-on: macos-15", want: ci.RunPassed},
		{name: "left out", keys: `runs-on: ubuntu-latest, if: "needs.build.result == 'success'"`, leaveOut: true, want: ci.RunPassed, runs: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, err := start(mustParse(t, `on: push
jobs:
  build: { strategy: { matrix: { os: [ubuntu-latest, windows-latest] } }, runs-on: "${{ matrix.os }}", steps: [run: x] }
  test: { needs: build, `+c.keys+`, steps: [run: x] }`, nil), nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Actions.LeaveOutUnsupported = c.leaveOut
			ran := finish(t, r, nil)["test"] != nil
			if got, _ := ci.Verdict(nil, r.Steps); got != c.want || ran != c.runs {
				t.Errorf("the run is %s, and the job %+v", got, r.Step("test"))
			}
		})
	}
}
