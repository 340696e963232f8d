package actions

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestJobsThatDependOnTheEvent(t *testing.T) {
	t.Parallel()
	actions := map[string]string{
		"plain/action.yml": "runs: { using: composite, steps: [{ run: make, shell: sh }] }",
		"event/action.yml": "runs: { using: composite, steps: [{ if: \"github.event_name == 'push'\", run: make, shell: sh }] }",
	}
	readFile := func(name string) []byte {
		if actions[name] == "" {
			return nil
		}
		return []byte(actions[name])
	}
	for name, c := range map[string]struct {
		keys                string
		pull, push, differs bool
	}{
		"a plain job":            {"steps: [run: 'make ${{ github.sha }} ${{ github.run_id }}']", true, true, false},
		"only for the push":      {"if: \"github.event_name == 'push'\", steps: [run: make]", false, true, true},
		"true for both":          {"if: \"github.event_name == 'push' || github.head_ref\", steps: [run: make]", true, true, false},
		"only for main":          {"if: \"github.ref == 'refs/heads/main'\", steps: [run: 'echo $GITHUB_REF']", false, false, false},
		"a step for the push":    {"steps: [{ if: \"always() && github.event_name == 'push'\", run: make }]", true, true, true},
		"a step for main":        {"steps: [{ if: \"github.ref == 'refs/heads/main'\", run: 'echo $GITHUB_REF' }]", true, true, false},
		"an input that is false": {"steps: [{ uses: a/b@v1, with: { save: \"${{ github.ref == 'refs/heads/main' }}\" } }]", true, true, false},
		"a variable":             {"env: { FULL: \"${{ github.event_name != 'pull_request' }}\" }, steps: [run: make]", true, true, true},
		"a matrix":               {"strategy: { matrix: { a: \"${{ fromJSON(github.head_ref && '[1]' || '[1, 2]') }}\" } }, steps: [run: make]", true, true, true},
		"a script":               {"steps: [run: 'test $GITHUB_EVENT_NAME = push']", true, true, true},
		"an own action":          {"steps: [uses: ./plain]", true, true, false},
		"an action for the push": {"steps: [uses: ./event]", true, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			pull := boundTry(t, "on: [push, pull_request]\njobs: { a: { runs-on: ubuntu-latest, "+c.keys+" } }", "a")
			pull.Actions.Payload = `{"pull_request": {"head": {"ref": "topic"}}}`
			push := pull
			push.ID, push.Try, push.Actions = "b", &ci.Try{Event: ci.OnPush}, &ci.ActionsRun{Event: eventPush}
			gotPull, gotPush, differs := MayRun(&pull)["a"], MayRun(&push)["a"], DifferingJobs(&pull, &push, readFile)["a"]
			if gotPull != c.pull || gotPush != c.push || differs != c.differs {
				t.Errorf("runs for the pull request: %t, for the push: %t, differs: %t", gotPull, gotPush, differs)
			}
		})
	}
}
