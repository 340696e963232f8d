package pipeline

import (
	"context"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestOwnershipOutlastsTheService(t *testing.T) {
	heir := service.Key{Environment: "prod", Service: "heir"}
	b := currentBed(t, guardedFile)
	b.setSecret(ci.EnvironmentSecret("prod"), "db", false)
	b.ship(nil)
	b.check(b.approve("eve", b.last(prod)))
	b.settle()
	b.deploy(heir, "{ service: heir, deploy: { secrets: [db] } }", imageOf("heir"))
	release := &state.ReleaseOwned{Key: prod, Owned: []state.Owned{{Kind: "secret", Name: "db"}}}
	b.refuses(b.do(release), "still uses secret db")

	b.must(&state.RemoveService{Key: prod, KeepOwned: true})
	b.settleWith(heir)
	b.contains(b.history(heir), "r1 waiting")
	b.must(release)
	b.settleWith(heir)
	b.contains(b.history(heir), "r1 succeeded")
}

func TestWaitingPromotionOwnsWhatItAsksFor(t *testing.T) {
	shop := service.Key{Environment: "prod", Service: "shop"}
	other := service.Key{Environment: "prod", Service: "other"}
	b := currentBed(t, plainFile)
	b.setSecret(ci.EnvironmentSecret("prod"), "key", false)
	b.deploy(shop, "{ service: shop, deploy: { secrets: [key] }, environments: { prod: { approvals: 1 } } }", imageOf("shop"))
	for _, k := range []service.Key{other, shop} {
		p := b.deploy(k, "{ service: "+k.Service+", deploy: { secrets: [key] } }", imageOf("thief"))
		if p.State != promotion.Waiting {
			t.Errorf("without approvals in its file, %s is %s", p, p.State)
		}
	}
}

func TestReleaseInheritsTheOriginOfItsBase(t *testing.T) {
	b := currentBed(t, plainFile)
	b.ship(nil)
	link := b.view().Repos()[0]
	origin := ci.ImageOrigin{Tag: "base:stable", TakenFrom: "acme/images"}
	origin.Origin = ci.Origin{Link: link.Key(), Repo: "acme/docs", SHA: b.last(prod).Commit, Trust: ci.TrustProtected, By: person("eve")}
	b.cfg.Trace = func(_ context.Context, _ *ci.Tenant, r *service.Release) error {
		r.Images = []ci.UsedImage{{Name: "base", Digest: "sha256:new", Origins: []ci.ImageOrigin{origin}}}
		return nil
	}
	b.policy("promote: { approvals: 1, provenance: { ref: default-branch } }")
	b.ship(files{"page": "2"})
	b.refuses(b.approve("eve", b.last(prod)), "eve")
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	b.contains(b.last(prod).Message, "that tag belongs to acme/images")

	b.must(&state.AssignTag{Tag: "base:stable", Repo: link.ID})
	b.settle()
	b.expect(prod, "r2", "r1 succeeded, r2 succeeded")

	// The base is unchanged in the next release, so its author may approve.
	b.ship(files{"page": "3"})
	b.check(b.approve("eve", b.last(prod)))
}
