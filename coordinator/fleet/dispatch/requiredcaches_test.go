package dispatch

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// An agent refuses an assignment with a field that it does not know.
func TestOlderAgentsGetNoRequiredCache(t *testing.T) {
	t.Parallel()
	specs := []ci.CacheSpec{{Path: "dist", Mode: ci.CacheSnapshot, Required: true}}
	older := cachesFor(&ci.Agent{Capabilities: []ci.Capability{ci.CapCacheVersions}}, specs)
	current := cachesFor(&ci.Agent{Capabilities: ci.Capabilities()}, specs)
	if older[0].Required || !current[0].Required {
		t.Errorf("an older agent gets %+v, and a current one %+v", older, current)
	}
}
