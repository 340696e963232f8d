package toolserver

import (
	"maps"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestEveryCacheToolIsServed(t *testing.T) {
	t.Parallel()
	got := append(slices.Collect(maps.Keys(adapters)), "go") // Go does not use HTTP
	slices.Sort(got)
	if !slices.Equal(got, ci.CacheTools()) {
		t.Errorf("got %v, want %v", got, ci.CacheTools())
	}
}
