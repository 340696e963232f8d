package pipeline

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
)

// retry repeats a promotion as eve.
func (b *bed) retry(p *promotion.Promotion) *promotion.Promotion {
	b.Helper()
	req, err := RetryOf(b.view(), p)
	b.check(err)
	return b.ask("eve", req)
}

func TestRetryPassesTheGatesAgain(t *testing.T) {
	t.Parallel()
	b := newBed(t, guardedFile)
	b.ship(nil)
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	commit := b.ship(nil)
	b.badTests[commit] = true
	b.check(b.approve("bob", b.last(prod)))
	_, err := RetryOf(b.view(), b.reach(prod, promotion.Verifying))
	b.refuses(err, "it is still verifying")
	b.settle()

	b.badTests[commit] = false
	failed := b.last(prod)
	again := b.retry(failed)
	if !again.NeedsApproval() || b.retry(failed).ID != again.ID {
		t.Fatalf("want one retry that needs an approval: %s", b.history(prod))
	}
	b.check(b.approve("bob", again))
	b.settle()
	b.expect(prod, "r2", "r1 succeeded, r2 rolled_back, r2 succeeded")
	b.attends(prod)
}

func TestRetryDoesNotReplaceALaterRelease(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(nil)
	b.badTests[b.push(nil)] = true
	b.settle()
	failed := b.last(beta)
	b.ship(nil)
	b.ask("bob", Request{Key: beta, Via: promotion.ViaPromote})
	b.settle()
	_, err := RetryOf(b.view(), failed)
	b.refuses(err, "deployment 4 of r3 has followed it; to deploy r2 anyway, run `slipway promote beta --service api --release r2`")
}
