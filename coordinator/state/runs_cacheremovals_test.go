package state

import (
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func cacheRemovalOps() []Op {
	return []Op{&RemoveCaches{Tenant: "default", Key: "gomod-", Prefix: true, Trust: "member"}}
}

func TestCacheRemovalsGrowInGenerationAndAreBounded(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.fails(&RemoveCaches{Tenant: "missing", Key: "k"}, ci.NotFound)
	for i := range maxCacheRemovals + 1 {
		w.must(&RemoveCaches{Tenant: "default", Key: fmt.Sprint(i)})
	}
	w.must(&RemoveCaches{Tenant: "default", Key: "50"})
	removals := CacheRemovalsOf(w.s.View(), "default")
	if len(removals) != maxCacheRemovals || removals[0].Key != "1" || removals[maxCacheRemovals-1].Key != "50" {
		t.Fatalf("the removals are %v", removals)
	}
	for i := 1; i < len(removals); i++ {
		if removals[i].Generation <= removals[i-1].Generation {
			t.Errorf("%v follows %v", removals[i], removals[i-1])
		}
	}
}
