package bootstrap

import (
	"context"
	"io"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

// heedless writes over what is there, whatever it is asked.
type heedless struct{ objectstore.Bucket }

func (h heedless) Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error) {
	opt.IfNoneMatch = false
	return h.Bucket.Put(ctx, key, r, size, opt)
}

// The first mark in a bucket stands.
func TestClaimStands(t *testing.T) {
	t.Parallel()
	for name, b := range map[string]objectstore.Bucket{
		"puts once": objectstoretest.Memory(), "puts again": heedless{objectstoretest.Memory()},
	} {
		first, second := claim{Cluster: "c", Nodes: []string{"a"}}, claim{Cluster: "c", Nodes: []string{"b"}}
		for _, c := range []claim{first, second} {
			have, err := c.leave(t.Context(), b, "cluster.json")
			if diff := cmp.Diff(first, have); err != nil || diff != "" {
				t.Errorf("a store that %s: after the mark of %s: %v, -want +got\n%s", name, c.Nodes, err, diff)
			}
		}
	}
}
