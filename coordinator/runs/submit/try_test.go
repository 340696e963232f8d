package submit

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestWhatATryLeavesOut(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ steps, skipped, untried string }{
		"a deployment":                {"{ id: a, deploy: prod }", "a", ""},
		"a test of a deployment":      {"{ id: a, deploy: prod }, { id: b, run: x }", "a b", "b"},
		"a script after an approval":  {"{ id: a, block: true }, { id: b, run: x, secrets: [OTHER] }", "a b", ""},
		"a missing secret":            {"{ id: a, run: x, secrets: [OTHER] }, { id: b, run: x }", "a b", "a b"},
		"a named secret":              {"{ id: a, run: x, secrets: [NAMED] }", "", ""},
		"a step that may fail":        {"{ id: a, run: x, secrets: [OTHER], soft_fail: true }", "a", ""},
		"a step for the main branch":  {`{ id: a, if: 'ref.branch == "main"', run: x, secrets: [OTHER] }, { id: b, run: x }`, "a", ""},
		"a condition on another step": {`{ id: a, run: x }, { id: b, if: 'steps.a.state == "passed"', run: x, secrets: [OTHER] }`, "b", "b"},
		"a condition on both":         {`{ id: a, run: x }, { id: b, if: 'steps.a.state == "passed" && ref.branch == "main"', deploy: prod }, { id: c, run: x }`, "b", ""},
	} {
		t.Run(name, func(t *testing.T) {
			w, untried := forTry(&ci.Run{
				Workflow: workflowOf(t, " ["+c.steps+"]"), Source: ci.Source{Branch: ci.TryBranch},
				Try: &ci.Try{Event: ci.OnPullRequest, Secrets: []ci.TrySecret{{Name: "NAMED"}}},
			})
			var skipped []string
			for _, s := range w.Steps {
				if s.Skip != "" {
					skipped = append(skipped, s.ID)
				}
			}
			if !slices.Equal(skipped, strings.Fields(c.skipped)) || !slices.Equal(untried, strings.Fields(c.untried)) {
				t.Errorf("it skips %v, of which %v may be tests", skipped, untried)
			}
		})
	}
}
