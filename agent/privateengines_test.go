package agent

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

func TestRunsThatShareAnEngine(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		run    ci.Run
		shared bool
	}{
		"member":    {ci.Run{}, true},
		"protected": {ci.Run{Trust: ci.TrustProtected}, true},
		"fork":      {ci.Run{Trust: ci.TrustUntrusted}, false},
		"promotion": {ci.Run{Trust: ci.TrustProtected, Trigger: &ci.Trigger{Promotion: &ci.PromotionRun{}}}, false},
	} {
		own := engineKey(&wire.Assignment{Run: "1", Trust: c.run.Trust, Step: ci.Step{RunEngine: c.run.HasOwnEngine()}})
		other := engineKey(&wire.Assignment{Run: "2", Trust: c.run.Trust})
		if shared := own == other; shared != c.shared {
			t.Errorf("%s: shares its engine with another run: %v", name, shared)
		}
	}
}
