package api

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

type openPromotions []*promotion.Promotion

func (list openPromotions) OpenPromotions() []*promotion.Promotion { return list }

func TestAwaitedByHidesOtherTenants(t *testing.T) {
	waiting := func(tenant ci.TenantID, name, environment, awaited string) *promotion.Promotion {
		p := &promotion.Promotion{State: promotion.Waiting}
		p.Tenant = tenant
		p.Key = service.Key{Service: name, Environment: environment}
		p.Decision.Verdict.Conditions = []policy.Condition{{Gate: policy.GateDependency, Awaited: awaited}}
		return p
	}
	open := openPromotions{
		waiting("shop", "stock", "prod", ""), waiting("shop", "orders", "prod", "cart stock"), waiting("shop", "web", "beta", "stock"),
		waiting("shop", "cart", "prod", "stocktake"), waiting("bank", "ledger", "prod", "stock"), waiting("bank", "vault", "prod", "stock"),
	}
	got := awaitedBy(open, open[0], onlyTenant("shop"))
	if len(got) != 2 || got[0].GetService() != "orders" || got[1].String() != "" {
		t.Errorf("got %v", got)
	}
}
