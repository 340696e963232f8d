package spec

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The walk from another step in between must not hide what lies behind a node of the first walk.
func TestWaitsForInAnyOrder(t *testing.T) {
	t.Parallel()
	g := &graph{steps: make([]ci.Step, 4), edges: [][]int{nil, {0}, {1}, {0}}}
	for _, step := range []int{2, 3, 2} {
		if !g.waitsFor(step, 0) {
			t.Errorf("step %d does not wait for step 0", step)
		}
	}
}
