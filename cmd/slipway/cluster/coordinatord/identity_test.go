package coordinatord

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/cluster/clusterid"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
)

func TestCheckPlace(t *testing.T) {
	t.Parallel()
	own, other := id.New(), id.New()
	store := s3devtest.Start(t)
	bucket, err := objectstore.Open(t.Context(), store)
	if err != nil {
		t.Fatal(err)
	}
	defer bucket.Close()
	for _, cluster := range []string{"alone/" + own, "shared/" + own, "shared/" + other, "foreign/" + other} {
		_, err := bucket.Put(t.Context(), cluster+clusterid.Marker, strings.NewReader(""), 0, objectstore.PutOptions{})
		if err != nil {
			t.Fatal(err)
		}
	}
	const nowhere, here, elsewhere = "nowhere", "here", "elsewhere"
	for name, c := range map[string]struct {
		served, prefix, clusterID string
		unreachable               bool
		refused, waits            bool
	}{
		"first start after an upgrade":     {served: nowhere, prefix: "shared", unreachable: true},
		"restart without the bucket":       {served: here, prefix: "shared", unreachable: true},
		"moved within the only cluster":    {served: elsewhere, prefix: "alone"},
		"moved in a shared bucket":         {served: elsewhere, prefix: "shared", refused: true},
		"moved to another cluster's":       {served: elsewhere, prefix: "foreign", refused: true},
		"moved without the bucket":         {served: elsewhere, prefix: "alone", unreachable: true, waits: true},
		"moved, and named with cluster_id": {served: elsewhere, prefix: "shared", unreachable: true, clusterID: own},
	} {
		t.Run(name, func(t *testing.T) {
			f := coordinatorDefaults()
			f.DataDir, f.ClusterID = t.TempDir(), c.clusterID
			f.Store.Endpoint, f.Store.Region, f.Store.Bucket, f.Store.Prefix = store.Endpoint, store.Region, store.Bucket, c.prefix
			f.Store.AccessKey, f.Store.SecretKey = store.AccessKey, store.SecretKey
			last, err := clusterid.Here(f.DataDir, "")
			if c.served == elsewhere {
				last.Host = "another machine"
			}
			if err == nil && c.served != nowhere {
				err = last.Save()
			}
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if c.unreachable {
				cancel() // every request fails
			}
			_, err = checkPlace(ctx, f, own, slog.New(slog.DiscardHandler))
			switch {
			case c.refused:
				if ci.KindOf(err) != ci.Conflict || !strings.Contains(err.Error(), "also has cluster "+other) {
					t.Errorf("got %v, want a conflict that names the other cluster", err)
				}
			case c.waits:
				if !errors.Is(err, context.Canceled) {
					t.Errorf("got %v, want it to wait until it is canceled", err)
				}
			case err != nil:
				t.Error(err)
			}
		})
	}
}
