//go:build stores

package cloud

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore/otherstores"
)

//test:suite stores
func TestMinIO(t *testing.T) {
	i := slices.IndexFunc(otherstores.All, func(s otherstores.Store) bool { return s.Name == "MinIO" })
	cfg := otherstores.All[i].Start(t)
	checkStore(t, cfg)
	checkAgentScopes(t, cfg)
}
