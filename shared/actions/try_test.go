package actions

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

func boundTry(t *testing.T, text string, id ci.RunID, runners ...ci.ActionsRunner) ci.Run {
	t.Helper()
	const file = ".github/workflows/ci.yml"
	w, problems := Parse([]byte(text), spec.Options{File: file}, nil)
	if w == nil {
		t.Fatal(problems)
	}
	r := ci.Run{
		ID: id, Workflow: ForTry(w), Source: ci.Source{SHA: "a"}, Actions: &ci.ActionsRun{Event: eventPullRequest},
		Try: &ci.Try{Event: ci.OnPullRequest, NeedGitHub: NeedGitHub([]byte(text), file, nil)},
	}
	err := Bind(&r, nil, runners, "main")
	if err != nil {
		t.Fatal(err)
	}
	r.Actions.ExcludeUnsupported = true
	return r
}

func TestOutlookOfATry(t *testing.T) {
	t.Parallel()
	own := ci.ActionsRunner{Labels: []string{"own"}, Image: "own"}
	const ubuntu, onOwn = "runs-on: ubuntu-latest, steps: [run: x]", "runs-on: own, steps: [run: x]"
	for name, c := range map[string]struct {
		jobs, idle    string
		defaultRunner bool
	}{
		"a job for Ubuntu":        {jobs: "a: { " + ubuntu + " }", defaultRunner: true},
		"a configured runner":     {jobs: "a: { " + onOwn + " }"},
		"a later job for Ubuntu":  {jobs: "a: { " + onOwn + " }, b: { needs: a, " + ubuntu + " }", defaultRunner: true},
		"a matrix":                {jobs: "a: { strategy: { matrix: { os: [macos-15, ubuntu-22.04] } }, runs-on: '${{ matrix.os }}', steps: [run: x] }", defaultRunner: true},
		"no runner":               {jobs: "a: { runs-on: other, steps: [run: x] }"},
		"Ubuntu only deploys":     {jobs: "a: { " + onOwn + " }, b: { environment: prod, " + ubuntu + " }"},
		"only macOS":              {jobs: "a: { runs-on: macos-15, steps: [run: x] }", idle: "needs macOS"},
		"only the default branch": {jobs: "a: { if: github.ref == 'refs/heads/main', " + ubuntu + " }", idle: "condition"},
		"only a deployment":       {jobs: "a: { environment: prod, " + ubuntu + " }, b: { needs: a, if: always(), " + ubuntu + " }", idle: "environment"},
		"no deployment":           {jobs: "a: { environment: { name: ci, deployment: false }, " + onOwn + " }"},
		"only code scanning":      {jobs: "a: { runs-on: ubuntu-latest, steps: [uses: github/codeql-action/analyze@v3] }", idle: "service of GitHub"},
	} {
		got := OutlookOf(boundTry(t, "on: pull_request\njobs: { "+c.jobs+" }", "a", own))
		idle := got.Steps[0].Why
		if slices.ContainsFunc(got.Steps, func(s StepOutlook) bool { return s.Why == "" }) {
			idle = ""
		}
		if got.DefaultRunner != c.defaultRunner || (idle == "") != (c.idle == "") || !strings.Contains(idle, c.idle) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestTriesShareNoConcurrencyGroup(t *testing.T) {
	t.Parallel()
	const text = "on: pull_request\nconcurrency: ci\njobs: { a: { runs-on: ubuntu-latest, steps: [run: x] } }"
	first, second := boundTry(t, text, "a"), boundTry(t, text, "b")
	if first.Group == second.Group {
		t.Errorf("both are in the group %q", first.Group)
	}
}
