package toolclient

import (
	"maps"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestEveryCacheToolIsConfigured(t *testing.T) {
	t.Parallel()
	got := slices.Sorted(maps.Keys(tools))
	if !slices.Equal(got, ci.CacheTools()) {
		t.Errorf("got %v, want %v", got, ci.CacheTools())
	}
}
