package state

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestDeploymentKeepsItsApprovers(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		level int
		kept  []string
	}{
		"current members": {attributionLevel, []string{"ada"}},
		"an older member": {attributionLevel - 1, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			key, decision := service.Key{Environment: "prod", Service: "web"}, promotion.Decision{Revision: "rev"}
			w.must(&RaiseLevel{Level: tt.level})
			w.must(&CreateTenant{Tenant: ci.Tenant{ID: "bakery"}})
			w.must(&PutEnvironment{Environment: service.Environment{Name: "prod"}, Create: true})
			w.must(&CreateRelease{Release: service.Release{ID: "r", Tenant: "bakery", Image: "web:1", File: service.File{Service: "web"}}})
			w.must(&RequestPromotion{Request: promotion.Request{ID: "p-1", Key: key, Via: promotion.ViaPromote, Release: "r"}, Decision: decision})
			w.must(&DecidePromotion{ID: "p-1", User: "eve", Revision: "an earlier one"})
			w.must(&DecidePromotion{ID: "p-1", User: "ada", Revision: "rev"})
			v := w.s.View()
			p := v.Promotion("p-1")
			w.must(&AdvancePromotion{ID: p.ID, From: p.State, Version: p.Version, To: promotion.Deploying, Decision: &decision, Inputs: v.GateInputs(p)})

			v = w.s.View()
			d := v.Deployment(key, 1)
			if got := v.Approvers(d); !slices.Equal(got, []string{"ada"}) {
				t.Errorf("approved by %q", got)
			}
			if !slices.Equal(d.ApprovedBy, tt.kept) {
				t.Errorf("%q outlast the promotion, want %q", d.ApprovedBy, tt.kept)
			}
		})
	}
}
