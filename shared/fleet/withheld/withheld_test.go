package withheld

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A coordinator drops the capabilities that ci.Capabilities does not list.
func TestCoordinatorsKnowEveryFeature(t *testing.T) {
	t.Parallel()
	for _, f := range Features {
		for _, c := range f.Capabilities {
			if !slices.Contains(ci.Capabilities(), c) {
				t.Errorf("ci.Capabilities lacks %s", c)
			}
		}
	}
}
