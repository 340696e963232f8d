package registry

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// transferOf starts a run on the agent a1, and returns that agent's access to its transfers.
func (b *bed) transferOf(trust ci.Trust) (c client, run ci.RunID, repo string, finish func()) {
	_, finish = b.attempt(trust)
	for _, ref := range b.store.View().AttemptsOf("a1") {
		run = max(run, ref.Run)
	}
	return b.agent("a1", runimage.TransferHeader, string(run)), run, "shop/" + runimage.TransferRepository(run), finish
}

func TestTransfersBelongToTheirRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		protected, run, repo, finish := b.transferOf(ci.TrustProtected)
		image := protected.push(repo, "id", "secret layer")
		finish()
		protected.get(repo, "id").want(200)
		protected.get(web, "v1").want(403, "only for the transfers")
		b.agent("a2", runimage.TransferHeader, string(run)).get(repo, "id").want(403, "has had no step")
		b.admin.get(repo, sum(image)).want(404)
		for _, trust := range []ci.Trust{ci.TrustMember, ci.TrustUntrusted} {
			other, _, own, _ := b.transferOf(trust)
			other.get(repo, "id").want(403)
			other.send("GET", own+"/blobs/"+sum("secret layer"), "").want(404)
		}
		later, _, own, _ := b.transferOf(ci.TrustProtected)
		later.send("HEAD", own+"/blobs/"+sum("secret layer"), "").want(200)
	})
}

func TestTransfersCountAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		agent, _, repo, finish := b.transferOf(ci.TrustMember)
		agent.push(repo, "id", "layer")
		used, err := b.node(t.Context()).Used(t.Context(), b.shop())
		if err != nil || used == 0 {
			t.Errorf("the transfer takes %d bytes of the quota: %v", used, err)
		}
		time.Sleep(2 * caches.RetryWindow)
		b.collect(true)
		if !agent.complete(repo, "id") {
			t.Fatal("the transfer of an unfinished run was deleted")
		}
		finish()
		time.Sleep(caches.RetryWindow + markInterval)
		b.collect(false)
		for _, dir := range []string{dirTags, dirManifests, dirBlobs, dirData} {
			left := b.keys(dir)
			if len(left) > 0 {
				t.Errorf("left behind: %v", left)
			}
		}
	})
}
