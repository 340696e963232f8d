package merge_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// meter counts requests as GitHub would if no answer about a pull request were cached. The lists
// that every poll repeats are free, as a 304 is; the driver's tests check that it gets one.
type meter struct {
	counted  atomic.Int64
	reserved atomic.Bool
}

func (m *meter) intercept(ctx context.Context, method string) error {
	usage := ratelimit.ClassOf(ctx).Background
	if usage != nil && m.reserved.Load() {
		return &forge.RateLimitError{Until: time.Now().Add(time.Hour)}
	}
	cost, ok := map[string]int64{
		"Repository": 0, "Refs": 0, "RecentComments": 0, "UpdatedPullRequests": 0,
		"OpenPullRequests": 22, // with the branches, which it displaces from the cache
		"Commit":           2, "SetStatus": 2, "Pushers": 2, "CommitStates": 2,
	}[method]
	if !ok {
		cost = 1
	}
	if m.counted.Add(cost); usage != nil {
		usage.Requests.Add(cost)
	}
	return nil
}

func (b *bed) openIdle(n int) (m *meter) {
	for number := 1; number <= n; number++ {
		branch := fmt.Sprint("topic-", number)
		b.forge.Push(repo, branch, files{branch: "new"})
		b.forge.OpenPullRequest(repo, "ann", branch)
		b.forge.Review(repo, number, "bob", true)
	}
	b.pass(2 * time.Hour)
	m = &meter{}
	b.forge.Intercept(m.intercept)
	return m
}

//test:norace // a long simulation without goroutines
func TestIdlePullRequestsCostLittle(t *testing.T) {
	testkit.Integration(t)
	run(t, nil, func(b *bed) {
		m := b.openIdle(1000)
		b.start("approvals: 2, checks: ['status:other']")
		b.want(1, policy.PullWaiting, "1 of 2")
		for _, hour := range []string{"first", "second", "a new leader's"} {
			if m.counted.Store(0); hour == "a new leader's" {
				b.elect()
			}
			b.pass(time.Hour)
			if n := m.counted.Load(); n > 500 || n == 0 {
				b.Errorf("%d counted requests in the %s hour", n, hour)
			}
		}
		b.forge.Review(repo, 500, "cy", true) // its webhook is lost
		b.pass(b.link.Poll)
		p := b.want(500, policy.PullWaiting, "2 of 2")
		b.check(b.forge.SetStatus(b.Context(), repo, p.Head, forge.Status{Name: "other", State: forge.StateSuccess}))
		b.pass(b.link.Poll)
		b.want(500, policy.PullWaiting, "status:other passed")
	})
}

func TestReserveIsLeftToEvents(t *testing.T) {
	run(t, nil, func(b *bed) {
		m := b.openIdle(2)
		b.start("approvals: 1")
		m.reserved.Store(true)
		b.policy("approvals: 2")
		b.deliver(b.forge.Review(repo, 2, "cy", true))
		b.say(2, "/merge")
		b.want(2, policy.PullMerged, "")
		b.want(1, policy.PullWaiting, "1 of 1")
		m.reserved.Store(false)
		b.pass(time.Hour)
		b.want(1, policy.PullWaiting, "1 of 2")
	})
}
