package pipeline

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
)

func TestADoubtfulDefaultReleaseIsRefused(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		rolledBack, newer, breakGlass bool
		refusal                       string
	}{
		"rolled back":              {rolledBack: true, refusal: "is r2, but r2 was rolled back in prod; name the release"},
		"a newer release":          {newer: true},
		"break-glass":              {breakGlass: true},
		"rolled back, and a fix":   {rolledBack: true, newer: true, refusal: "is r2, but r2 was rolled back in prod, and the newer r3 is not verified"},
		"break-glass before a fix": {rolledBack: true, breakGlass: true, refusal: "is r2, but r2 was rolled back in prod; name the release"},
		"break-glass with a fix":   {newer: true, breakGlass: true, refusal: "is r2, but the newer r3 is not verified in beta; name the release"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBed(t, plainFile)
			b.ship(nil)
			b.ship(nil)
			if tt.rolledBack {
				b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback})
				b.settle()
			}
			if tt.newer {
				b.push(nil)
				b.reach(beta, promotion.Verifying)
			}
			req := Request{Key: prod, Via: promotion.ViaPromote, Actor: person("bob"), User: "bob", BreakGlass: tt.breakGlass, Note: "fix"}
			_, err := b.Plan(t.Context(), req)
			if tt.refusal == "" {
				b.check(err)
				return
			}
			b.refuses(err, tt.refusal)
			req.Release = "r2"
			_, err = b.Plan(t.Context(), req)
			b.check(err)
		})
	}
}
