package pipeline

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestRetiredServiceStaysRemoved(t *testing.T) {
	b := newBed(t, plainFile)
	b.ship(nil)
	b.push(nil)
	b.reach(beta, promotion.Verifying) // prod has not been offered this release
	tenant := b.view().ServiceOwner("api")
	removed := func(when string) {
		t.Helper()
		b.settle()
		for _, k := range []service.Key{beta, prod} {
			if b.view().Service(k) != nil || b.view().HasOpenPromotion(k) {
				t.Errorf("%s: %s is deployed or has an open promotion: %s", when, k, b.history(k))
			}
		}
	}
	b.must(&state.RetireService{Tenant: tenant, Service: "api"})
	for _, s := range b.view().Services() { // as the planner does once the instances have stopped
		b.must(&state.ReconcileService{Key: s.Key, Version: s.Version, Delete: true})
	}
	removed("after the retirement")

	b.push(nil)
	b.elect()
	removed("after a push")
	if builds := b.view().Builds(); len(builds) != 1 {
		t.Errorf("%d builds have failed, want 1", len(builds))
	} else {
		b.contains(builds[0].Error, "was retired")
	}
	b.refuses(b.do(&state.RequestPromotion{Request: promotion.Request{
		ID: "manual", Key: prod, Via: promotion.ViaPromote, Release: b.view().FindRelease("api", "r1").ID,
	}}), "was retired")

	b.must(&state.ReinstateService{Tenant: tenant, Service: "api"})
	removed("after the reinstatement")
	b.ship(nil)
	if p := b.last(prod); p.ReleaseName() != "r3" || p.State != promotion.Succeeded {
		t.Errorf("the next release has not reached prod: %s", b.history(prod))
	}
}
