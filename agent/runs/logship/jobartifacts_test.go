package logship

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/actions/jobartifact"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

func TestJobArtifacts(t *testing.T) {
	t.Parallel()
	bucket, expires := objectstoretest.Memory(), time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC)
	other := logpath.New("s3://b/c", "t", "r", "s2", 1, 8)
	for name, at := range map[string]logpath.Path{"own": testPath, "../bad": testPath, "other": other} {
		file := logpath.ManifestFile{Path: name + ".zip", Size: 1, SHA256: "ab", Expires: expires}
		record := jobartifact.Record{Name: name, File: file}
		if err := jobartifact.Add(t.Context(), bucket, at, 1, record); err != nil {
			t.Fatal(err)
		}
	}
	dir, specs := workspace(t, map[string]string{"report": "x"}), []ci.ArtifactSpec{{Paths: []string{"report"}}}
	list, err := newShipper(t, bucket).JobArtifacts(t.Context(), testPath, dir, specs, nil, t.Errorf)
	if err != nil || len(list) != 2 || list[1] != (ci.Artifact{Path: "own.zip", Size: 1, SHA256: "ab"}) {
		t.Fatalf("got %v, %v", list, err)
	}
	if _, err := logpath.ReadManifest(strings.NewReader(string(get(t, bucket, testPath.Manifest()))), logpath.ArtifactDigest(list)); err != nil {
		t.Error(err)
	}
	if _, err := bucket.Stat(t.Context(), testPath.ExpiryMarker(expires)); err != nil {
		t.Error(err)
	}
}
