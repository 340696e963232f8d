package archive

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

func TestPruneCaches(t *testing.T) {
	bucket := objectstoretest.Memory()
	other := []string{"c/t/a/r/1/run.json.zst", "c/t/ab/cache/member-1"}
	const dir = "c/t/a/cache/"
	for _, key := range append([]string{dir + "protected-1", dir + "member-1", dir + "member-2", dir + "untrusted-1"}, other...) {
		if _, err := bucket.Put(t.Context(), key, strings.NewReader("0123456789"), 10, objectstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	k := &Keeper{Archive: New(bucket, "s3://bucket/c", nil), Policy: Policy{MaxCacheBytes: 25}.WithDefaults()}
	for _, c := range []struct {
		after time.Duration
		want  []string
	}{
		{0, append([]string{dir + "member-2", dir + "protected-1"}, other...)},
		{8 * 24 * time.Hour, other},
	} {
		if err := k.pruneCaches(t.Context(), "a", time.Now().Add(c.after)); err != nil || !slices.Equal(bucket.Keys(), c.want) {
			t.Errorf("after %s the bucket has %v (%v), want %v", c.after, bucket.Keys(), err, c.want)
		}
	}
}
