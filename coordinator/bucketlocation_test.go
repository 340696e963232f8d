package coordinator

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
)

func TestChangedPrefixNeedsTheClustersObjects(t *testing.T) {
	t.Parallel()
	f := newFleet(t, s3devtest.Start(t))
	awaitLocation := func(prefix string) {
		testkit.Eventually(t, "the saved location", func() bool {
			saved, _ := os.ReadFile(filepath.Join(f.cfg.Dir, locationFile))
			return strings.Contains(string(saved), prefix)
		})
	}
	awaitLocation("/ci/")
	f.stop()

	f.cfg.Prefix = "moved"
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	err := Run(ctx, f.cfg)
	if err == nil || !strings.Contains(err.Error(), "/ci/") {
		t.Errorf("got %v, want a refusal that names the former prefix", err)
	}

	cluster := f.currentInfo().Cluster
	marker := strings.NewReader(`{"cluster": "` + cluster + `"}`)
	_, err = f.agent.bucket.Put(t.Context(), "moved/"+cluster+"/cluster.json", marker, marker.Size(), objectstore.PutOptions{})
	if err != nil {
		t.Fatal(err)
	}
	f.start()
	awaitLocation("/moved/")
}
