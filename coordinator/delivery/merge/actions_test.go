package merge_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func TestWorkflowForAnotherSystemBlocksOnlyIfRequired(t *testing.T) {
	const file = ".github/workflows/mac.yml"
	for rules, want := range map[string]policy.PullState{"": policy.PullMerged, "checks: [" + file + "]": policy.PullWaiting} {
		t.Run(string(want), func(t *testing.T) {
			run(t, files{file: "on: pull_request\njobs: { mac: { runs-on: macos-14, steps: [run: make] } }"}, func(b *bed) {
				b.start(rules)
				link := *b.link
				link.Actions = true
				b.must(&state.LinkRepo{Repo: link})
				b.open("topic")
				id := b.runs(1)[0].ID
				b.must(&state.EndStep{Run: id, Step: "mac", Generation: 1, State: ci.StepNotRun, Reason: ci.ReasonUnsupported})
				b.must(&state.SetRun{Run: id, State: ci.RunCanceled, Reason: ci.ReasonUnsupported})
				b.pass(3 * time.Second)
				b.say(1, "/merge")
				if b.want(1, want, ""); rules != "" {
					b.want(1, want, "did not pass")
				}
			})
		})
	}
}

func TestExcludedJobMeetsNoCheck(t *testing.T) {
	const workflow = "on: pull_request\njobs: { scan: { runs-on: ubuntu-latest, steps: [run: make] } }"
	for name, check := range map[string]string{"workflow": "scan", "status": "status:slipway/TENANT/.github/scan (pull_request)"} {
		t.Run(name, func(t *testing.T) {
			run(t, files{".github/workflows/scan.yml": workflow}, func(b *bed) {
				b.start("")
				b.policy("checks: ['" + strings.Replace(check, "TENANT", string(b.link.Tenant), 1) + "']")
				link := *b.link
				link.Actions = true
				link.LeaveOut = []string{"scan"}
				b.must(&state.LinkRepo{Repo: link})
				b.open("topic")
				id := b.runs(1)[0].ID
				b.must(&state.EndStep{Run: id, Step: "scan", Generation: 1, State: ci.StepSkipped, Reason: ci.ReasonExcluded})
				b.must(&state.SetRun{Run: id, State: ci.RunCanceled, Reason: ci.ReasonUnsupported, Message: "left out: scan"})
				b.pass(3 * time.Second)
				b.say(1, "/merge")
				b.want(1, policy.PullWaiting, "did not pass")
				b.want(1, policy.PullWaiting, "no job ran; left out: scan")
			})
		})
	}
}
