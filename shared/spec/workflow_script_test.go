package spec

import (
	"fmt"
	"strings"
	"testing"
)

// scriptWarns checks the warning of a step with keys and a script, in a repository with some files.
func scriptWarns(t *testing.T, keys, run, want string, files ...string) {
	t.Helper()
	src := fmt.Sprintf("%ssteps: [{ id: s, run: %q, %s }]", preamble, run, keys)
	_, problems := Parse([]byte(src), Options{Files: listedFiles(files)})
	oneWarning(t, src, problems, want)
	if len(problems.RunWarnings()) != len(problems) {
		t.Errorf("%s: a run does not keep the warning", src)
	}
}

type listedFiles []string

func (l listedFiles) ListFiles() []string { return l }

func TestWarningsOfSplits(t *testing.T) {
	t.Parallel()
	const pipe, listing, share = "without pipefail, the pipe", "exit code of the command that lists", "exit code of `slipway step split`"
	for run, want := range map[string]string{
		"sh collect | slipway step split --null > share":                       pipe,
		"pytest --co -q | grep :: | slipway step split | xargs pytest":         pipe,
		"go list ./... |\n  /bin/slipway -o json step split":                   pipe,
		"x=$(find . | slipway step split)":                                     pipe,
		"find . | (cd a; slipway step split)":                                  pipe,
		"bash -ec 'find . | slipway step split'":                               pipe,
		"find . | slipway step split; set -o pipefail":                         pipe,
		"set -o pipefail; set +o pipefail; find . | slipway step split":        pipe,
		"# set -o pipefail\nfind . | slipway step split":                       pipe,
		"set -o pipefail; slipway step split $(go list ./...)":                 listing,
		"slipway step split < <(go list ./...)":                                listing,
		"pytest $(slipway step split a b)":                                     share,
		"export T=`slipway step split a b`":                                    share,
		"for t in $(slipway step split --list ls); do sh $t; done":             share,
		"xargs pytest < <(slipway step split a b)":                             share,
		"set -euo pipefail; find . | slipway step split":                       "",
		"bash -o pipefail -c 'find . | slipway step split'":                    "",
		`printf '%s\n' "$(pwd)"/* | sort | slipway step split`:                 "",
		"slipway step split --list 'find . | grep a' | xargs pytest":           "",
		"slipway step split tests/*.py > share":                                "",
		"find . > all; slipway step split < all":                               "",
		`share="$(slipway step split --list ls)"; pytest $share`:               "",
		"echo 'find . | slipway step split' # find . | slipway step split now": "",
	} {
		scriptWarns(t, "shards: 2, shell: bash -e", run, want)
	}
	scriptWarns(t, "shards: 2", "find . | slipway step split", "")
	warns(t, `steps: [{ command: [sh, -c, "ls | slipway step split"] }]`, pipe)
}

func TestGitWithoutItsDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	for run, want := range map[string]string{
		`test -z "$(git status --porcelain)"`:          "runs git status, but skip_if_passed removes .git",
		"git -c a=b -C web diff --exit-code":           "runs git diff",
		"env A=b timeout 5 /usr/bin/git ls-files | wc": "runs git ls-files",
		"sh -c 'git grep TODO'":                        "runs git grep",
		"slipway step split --list 'git ls-files'":     "runs git ls-files",
		"git clone u /tmp/u; git status":               "runs git status",
		"pre-commit run; cd web; git diff":             "runs git diff",
	} {
		refused(t, oneStep(fmt.Sprintf("skip_if_passed: true, run: %q", run)), Options{}, want)
	}
	refused(t, oneStep("sources: [a], run: git diff"), Options{}, "sources removes .git")
	refused(t, preamble+"skip_if_passed: true\nsteps: [{ command: [git, diff], matrix: { a: [1, 2] } }]", Options{}, "the workflow's skip_if_passed removes .git")
	line := strings.Count(preamble, "\n") + 5
	refused(t, preamble+"steps:\n- sources: [a]\n  run:\n  - a && b\n  - x; git diff", Options{}, fmt.Sprintf(":%d:8: error", line))
}

func TestWarningsOfGit(t *testing.T) {
	t.Parallel()
	for run, want := range map[string]string{
		"cd /opt/tool; git pull":                   "runs git pull",
		"python -m pre-commit run --all-files":     "runs pre-commit",
		"npx nx@20 affected -t test":               "runs nx",
		"golangci-lint run --new-from-rev=main":    "runs golangci-lint",
		"golangci-lint run":                        "",
		"gitleaks detect --no-git":                 "",
		"apt-get install git; command -v git":      "",
		"git --version; git config --global a b":   "",
		"git diff --no-index a b; git ls-remote u": "",
		"git clone u; cd u; git log":               "",
		"git clone u; git -C u log":                "",
		"git init; git add .; git diff":            "",
		"echo git status # git status":             "",
	} {
		scriptWarns(t, "skip_if_passed: true", run, want)
	}
	scriptWarns(t, "checkout: false", "git diff", "checkout: false")
	scriptWarns(t, "name: plain", "git describe", "")
	scriptWarns(t, "skip_if_passed: true, shell: python3", "git = 1", "")
	warns(t, "skip_if_passed: true\nsteps: [{ run: make }, { run: git diff, skip_if_passed: false }]", "")
}

func TestWarningsOfAShallowCheckout(t *testing.T) {
	t.Parallel()
	for run, needsHistory := range map[string]bool{
		"git describe --tags": true, "git diff origin/main...": true, "git diff HEAD~2": true, "git log -n 3": true, "git tag": true,
		"git rev-list --count HEAD": true, "npx semantic-release": true,
		"git diff HEAD^": false, "git log -1 --format=%h": false, "git log HEAD~1..HEAD": false, "git status": false, "git tag v1": false,
		"git fetch --unshallow; git describe": false, "pre-commit run -a": false,
	} {
		want := ""
		if needsHistory {
			want = "checkout has depth 2"
		}
		scriptWarns(t, "checkout: { depth: 2 }", run, want)
	}
}

func TestWarningsOfReusedSteps(t *testing.T) {
	t.Parallel()
	for run, want := range map[string]string{
		"npm test && npm publish":                        "runs npm publish, but skip_if_passed skips the step",
		"kubectl -n a apply -f b":                        "runs kubectl apply",
		"./ci/deploy.sh prod":                            "runs deploy.sh",
		"npm run deploy:prod":                            "runs npm run deploy:prod",
		"aws s3 sync dist s3://site --delete":            "runs aws to send data",
		"curl -d @a https://example.com/hook":            "runs curl",
		`curl --json {} "$SLACK_WEBHOOK"`:                "runs curl",
		"rsync -a dist/ web:/srv":                        "runs rsync",
		"npm publish --dry-run; make deploy-test":        "",
		"aws s3 cp s3://data/a .; rsync -a a b":          "",
		"curl -fsS https://example.com/a":                "",
		"curl -d a http://api:8080; go test ./deploy/..": "",
		"npm audit": "",
	} {
		scriptWarns(t, "skip_if_passed: true", run, want)
	}
	scriptWarns(t, "sources: [a]", "npm publish", "")
	warns(t, "skip_if_passed: true\nsteps: [{ run: npm audit }]", "misses new advisories")
	const outputs = "skip_if_passed: true\nsteps: [{ id: a, run: x, outputs: [v] }, { run: echo $STEP_A_V, needs: [%s] }]"
	refused(t, preamble+fmt.Sprintf(outputs, ""), Options{}, "does not get $STEP_A_V")
	warns(t, fmt.Sprintf(outputs, "a"), "")
}

func TestWarningsOfHiddenConfiguration(t *testing.T) {
	t.Parallel()
	files := words(`pytest.ini svc/test_a.py own/pyproject.toml deep/conftest.py deep/er/test_b.py .golangci.yml jest.config.js`)
	for _, c := range []struct{ name, sources, run, want string }{
		{"a file of the root", "svc", "uv run pytest svc", "leaves out pytest.ini"},
		{"in a listing", "svc", "slipway step split --list 'pytest --co'", "leaves out pytest.ini"},
		{"a file in between", "deep/er, pytest.ini", "pytest", "leaves out deep/conftest.py"},
		{"another tool", "svc", "go tool golangci-lint run", "leaves out .golangci.yml"},
		{"a module of Python", "svc", "python3.13 -m pytest", "leaves out pytest.ini"},
		{"a test script", "svc", "npm run test", "leaves out jest.config.js"},
		{"listed", "svc, pytest.ini", "pytest", ""},
		{"excluded on purpose", `svc, "!pytest.ini"`, "pytest", ""},
		{"a nearer file", "own", "pytest own", ""},
		{"a named file", "svc", "pytest -c svc/a.ini", ""},
		{"only exclusions", `"!own"`, "pytest", ""},
		{"no such tool", "svc", "make", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			scriptWarns(t, "sources: ["+c.sources+"]", c.run, c.want, files...)
		})
	}
}

func TestSourcesInsideASubmodule(t *testing.T) {
	t.Parallel()
	files := words(`.gitmodules vendor/lib src/a.go`)
	for sources, want := range map[string]string{
		"vendor/lib/src": "", "vendor/*/src/": "", "vendor/{lib,x}/*.c": "", "**/*.c": "",
		"vendor/lob/src": "matches no file", "src/*/b": "matches no file",
	} {
		scriptWarns(t, fmt.Sprintf("checkout: { submodules: true }, sources: [%q]", sources), "make", want, files...)
	}
	scriptWarns(t, "sources: [vendor/lib/src]", "make", "which the step does not check out", files...)
}

func TestServiceSourcesHideGit(t *testing.T) {
	t.Parallel()
	const service = "service: a\ndeploy: {}\nbuild: { context: .., args: { BUILDKIT_CONTEXT_KEEP_GIT_DIR: 1 } }\n"
	for sources, want := range map[string]string{"": "", "sources: [lib]": "sources leaves .git out"} {
		oneWarning(t, sources, LintService([]byte(service+sources), Options{File: "a/" + ServicePath}, nil), want)
	}
}

func TestMissingTestsKey(t *testing.T) {
	t.Parallel()
	w := mustParseSteps(t, `
defaults: { image: "a:1" }
steps:
  - { id: strict, run: x, shards: 1, tests: { junit: a.xml, missing: fail } }
  - { id: lists, run: slipway step split -0 --list ls }
  - { id: lenient, run: slipway step split a | xargs x --list, shards: 1, tests: { junit: a.xml, missing: warn } }
`)
	for i := range w.Steps {
		s := &w.Steps[i]
		if s.RequireResults != (i == 0) {
			t.Errorf("step %s has RequireResults %v", s.ID, s.RequireResults)
		}
	}
	for keys, want := range map[string]string{
		"tests: { junit: a.xml, missing: fail }":           "has no shards",
		"shards: 2, tests: { missing: fail }":              "tests needs junit",
		"shards: 2, tests: { junit: a.xml, missing: err }": "cannot be err",
	} {
		_, problems := Parse([]byte(preamble+"steps: [{ run: x, "+keys+" }]"), Options{})
		if !strings.Contains(problems.Errors().Error(), want) {
			t.Errorf("%s: %v, want %q", keys, problems, want)
		}
	}
}
