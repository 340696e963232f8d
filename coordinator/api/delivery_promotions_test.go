package api

import (
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

// promoteShop adds a pending promotion to hostShop's service.
func (b *fixture) promoteShop() {
	b.t.Helper()
	b.do(&state.RequestPromotion{Request: promotion.Request{
		ID: "p-shop", Key: service.Key{Environment: "beta", Service: "shop-api"}, Via: promotion.ViaPromote, Release: "rel",
	}})
}
