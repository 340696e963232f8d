package merge_test

import (
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/gatetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// gateCase is pull request 1 with one gate. Its inputs are the forge's methods that the gate reads.
type gateCase struct {
	gate    policy.Gate
	arrange func(*bed)
	inputs  []string
	// closed is set for a gate that is listed only while it is closed. The others start open.
	closed bool
}

func approved(rules string) func(*bed) {
	return func(b *bed) {
		b.start(rules)
		b.open("topic")
		b.deliver(b.forge.Review(repo, 1, "bob", true))
	}
}

var gateCases = []gateCase{
	{gate: policy.GateReviews, arrange: approved("approvals: 1"), inputs: []string{"Reviews", "Permission", "Retargets", "Contributors", "Pushers"}},
	{gate: policy.GateChangeRequests, arrange: approved("approvals: 1"), inputs: []string{"Reviews", "Permission"}},
	{gate: policy.GateCodeOwners, arrange: approved("code_owners: true"), inputs: []string{"ReadFile", "PullRequestChanges", "Reviews", "Permission"}},
	{gate: policy.GateCheck, inputs: []string{"CommitStates"}, arrange: func(b *bed) {
		b.start("checks: ['" + policy.ExternalCheck + "scan']")
		b.check(b.forge.SetStatus(b.Context(), repo, b.open("topic"), forge.Status{Name: "scan", State: forge.StateSuccess}))
	}},
	{gate: policy.GateDependency, inputs: []string{"the named pull request"}, arrange: func(b *bed) {
		approved("approvals: 1")(b)
		b.check(b.forge.Merge(b.Context(), repo, 2, b.open("other"), false))
		b.deliver(b.forge.PullRequestEvent(repo, 2, forge.ActionClosed))
		b.deliver(b.forge.Describe(repo, 1, "Depends-On: #2"))
	}},
	{gate: policy.GateDraft, closed: true, inputs: []string{"PullRequest"}, arrange: func(b *bed) {
		b.drafts.Store(true)
		approved("approvals: 1")(b)
	}},
	{gate: policy.GateFork, closed: true, inputs: []string{"PullRequest", "Permission", "RecentComments"}, arrange: func(b *bed) {
		b.start("approvals: 1")
		b.deliver(b.forge.OpenForkPullRequest(repo, "guest", "topic", files{"topic": "new"}))
		b.deliver(b.forge.Review(repo, 1, "bob", true))
	}},
}

func TestGatesStayClosedWithoutTheirInputs(t *testing.T) {
	_, declared := gatetest.Declared(t)
	for _, gate := range declared {
		if !slices.ContainsFunc(gateCases, func(c gateCase) bool { return c.gate == gate }) {
			t.Errorf("gate %s has no entry in gateCases", gate)
		}
	}
	for _, c := range gateCases {
		for _, input := range c.inputs {
			t.Run(string(c.gate)+"/without "+input, func(t *testing.T) {
				run(t, files{"CODEOWNERS": "topic @bob\n"}, func(b *bed) { c.run(b, input) })
			})
		}
	}
}

func (c gateCase) run(b *bed, input string) {
	c.arrange(b)
	b.elect()
	b.pass(time.Minute)
	before := b.want(1, policy.PullWaiting, "").Verdict
	if before.Open() == c.closed {
		b.Fatalf("the case starts with %+v", before.Conditions)
	}
	b.onlyFirstPull.Store(c.gate == policy.GateDependency)
	b.forge.Fail(func(method string) error {
		if method == input {
			return forge.ErrDenied
		}
		return nil
	})
	b.elect()
	b.say(1, "/merge")
	b.pass(time.Minute)
	says := "denied"
	if c.closed {
		says = ""
	}
	gatetest.WantClosed(b.T, b.want(1, policy.PullWaiting, "").Verdict, c.gate, says)
}

func TestCodeOwnersNeedAllFilesOfTheTestedMerge(t *testing.T) {
	run(t, files{"CODEOWNERS": "topic @bob\n"}, func(b *bed) {
		approved("code_owners: true")(b)
		b.cutDiffs.Store(true)
		b.say(1, "/merge")
		b.pass(time.Minute)
		gatetest.WantClosed(b.T, b.want(1, policy.PullWaiting, "").Verdict, policy.GateCodeOwners, "tested merge")
		b.cutDiffs.Store(false)
		b.elect()
		b.pass(time.Minute)
		b.want(1, policy.PullMerged, "")
	})
}
