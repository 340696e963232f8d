//go:build e2e && stores

package e2e

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/otherstores"
)

// TestE2EOtherStores has fleets do what they do with a bucket on the stores that people run
// themselves.
//
//test:suite stores
//test:once
func TestE2EOtherStores(t *testing.T) {
	defer func() { storeOf = nil }()
	for _, s := range otherstores.All {
		t.Run(s.Name, func(t *testing.T) {
			b := s.Start(t)
			storeOf = func(testing.TB) objectstore.Config { return b } // each fleet has a folder of its own there
			t.Run("walk", TestE2EWalk)
			t.Run("retention", TestE2ERetention)
			t.Run("S3 of steps", TestE2EStepS3)
			if s.Name == "MinIO" {
				t.Run("agent STS", func(t *testing.T) {
					t.Parallel()
					checkAgentSTS(t, b, false)
				})
			}
		})
	}
}
