package trigger_test

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestRunByHashHasTheOriginOfItsCommit(t *testing.T) {
	run(t, files{".slipway/ci.yaml": "steps: [{ image: x, run: x }]"}, func(b *bed) {
		b.link()
		merged := b.push("main", files{"a": "1"})
		b.push("main", files{"a": "2"})
		earlier := b.push("topic", files{"b": "1"})
		b.push("topic", files{"b": "2"})
		fork := b.forge.OpenForkPullRequest(repo, "reader", "main", files{"c": "1"}).PullRequest.HeadCommit
		for _, c := range []struct {
			name, commit, from string
			trust              ci.Trust
		}{
			{"in the default branch", merged, "refs/heads/main", ci.TrustMember},
			{"in another branch", earlier, "refs/heads/topic", ci.TrustMember},
			{"in a fork", fork, "", ci.TrustUntrusted},
		} {
			found, err := b.triggers.Find(b.Context(), trigger.Lookup{Tenant: "shop", URL: repoURL, Ref: c.commit})
			b.check(err)
			if got := found.Request; got.Trust != c.trust || got.Trigger.From != c.from {
				b.Errorf("a commit %s is %s and from %q", c.name, got.Trust, got.Trigger.From)
			}
		}
	})
}
