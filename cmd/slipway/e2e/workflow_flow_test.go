//go:build e2e

package e2e

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// submitText submits a workflow from standard input.
func (f *fleet) submitText(workflow string, args ...string) result {
	f.t.Helper()
	cmd := f.command(append([]string{"run", "-f", "-"}, args...)...)
	cmd.Stdin = strings.NewReader(workflow)
	return f.finish(cmd)
}

func TestE2EDynamicSteps(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t)
	for _, where := range []string{"executor: process", "image: " + busybox + ", pull: never"} {
		res := f.submitText(`
timeout: 2m
defaults: { `+where+` }
steps:
  - id: plan
    run: |
      for name in api web; do echo "- { id: $name, needs: [], run: 'echo built $name' }"; done | slipway step upload
  - { id: ship, run: echo shipped }
`, "--follow")
		shipped := strings.Index(res.stdout, "| shipped")
		if res.code != 0 || shipped < 0 || !strings.Contains(res.stdout, "built api") || !strings.Contains(res.stdout, "built web") {
			t.Fatalf("%s: %s", where, res)
		}
	}
	res := f.submitText(`
timeout: 2m
steps:
  - { id: plan, executor: process, run: "echo '- { id: a, rnu: x }' | slipway step upload" }
`, "--follow")
	if res.code != 1 || !strings.Contains(res.stdout, "steps.yaml:1:12: error") {
		t.Errorf("an invalid upload: %s", res)
	}
	checkTestSplit(t, f)
}

//test:suite e2e core
func TestE2EBlockStep(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	res := f.submitText(`
timeout: 2m
steps:
  - { id: ship, block: { fields: { canary: { options: [small, large] } } } }
  - { id: deploy, executor: process, run: 'echo "canary $STEP_SHIP_CANARY"' }
  - { id: guarded, block: { allow: payments } }
`, "-o", "name")
	run := strings.TrimSpace(res.stdout)
	blocked := func(step string) {
		f.eventually(step+" to block", func() bool { return strings.Contains(f.do("step", "why", run+"/"+step).stdout, "waits for approval") })
	}
	blocked("ship")
	f.restart()
	if res := f.do("step", "approve", run+"/ship", "--field", "canary=huge"); res.code != 2 || !strings.Contains(res.stderr, "small") {
		t.Errorf("a wrong value: %s", res)
	}
	f.must("step", "approve", run+"/ship", "--field", "canary=large", "-m", "checked")
	blocked("guarded")
	if res := f.must("logs", run+"/deploy"); !strings.Contains(res.stdout, "canary large") {
		t.Errorf("the field did not reach the next step: %s", res)
	}
	if res := f.do("step", "approve", run+"/guarded"); res.code != 6 || !strings.Contains(res.stderr, "signed-in") {
		t.Errorf("an API token approved a guarded block: %s", res)
	}
	if res := f.must("audit", "ls", "-o", "json"); !strings.Contains(res.stdout, "step.approve") || !strings.Contains(res.stdout, "checked") {
		t.Errorf("the approval is not audited: %s", res)
	}
	if res := f.submitText("steps: [{id: a, block: {allow: x}}, {id: b, executor: process, run: x}]", "--skip", "a"); res.code != 6 {
		t.Errorf("a guarded block was left out: %s", res)
	}
}
