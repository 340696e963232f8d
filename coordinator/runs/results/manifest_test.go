package results

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

func TestLongArtifactList(t *testing.T) {
	t.Parallel()
	m := logpath.Manifest{Files: slices.Repeat([]logpath.ManifestFile{{Path: "a"}}, 1001)}
	data, _ := json.Marshal(m)
	bucket, key := objectstoretest.Memory(), logpath.New("s3://b/c", "t", "r", "s", 1, 1).Manifest()
	if _, err := bucket.Put(t.Context(), key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	got, err := New(bucket, "s3://b/c").artifacts(t.Context(), &Report{
		Run: &ci.Run{ID: "r", Tenant: "t"}, Step: &ci.StepRun{ID: "s"},
		Attempt: &ci.Attempt{Number: 1, Fence: 1, Artifacts: logpath.Reportable(m.Artifacts(), 0)},
	})
	if err != nil || len(got) != len(m.Files) {
		t.Errorf("got %d artifacts, %v", len(got), err)
	}
}
