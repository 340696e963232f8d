package merge_test

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/stepstatus"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func TestStatusOfAStepIsNoEvidence(t *testing.T) {
	run(t, nil, func(b *bed) {
		name := stepstatus.Name("slipway/shop/ci (pull_request)", "test")
		b.openIdle(1)
		b.start("checks: ['status:" + name + "']")
		p := b.want(1, policy.PullWaiting, "no evidence")
		b.check(b.forge.SetStatus(b.Context(), repo, p.Head, forge.Status{Name: name, State: forge.StateSuccess}))
		b.say(1, "/merge")
		b.pass(b.link.Poll)
		b.want(1, policy.PullWaiting, "no evidence")
	})
}
