//go:build stores

package otherstores

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

//test:suite stores
func TestOtherStores(t *testing.T) {
	for _, s := range All {
		t.Run(s.Name, func(t *testing.T) {
			cfg := s.Start(t)
			objectstoretest.Run(t, func(t *testing.T) objectstore.Bucket {
				b, err := objectstore.Open(t.Context(), cfg)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(b.Close)
				return b
			}, s.Lacks...)
		})
	}
}
