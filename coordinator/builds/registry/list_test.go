package registry

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// opaqueETags is a bucket whose ETags are no MD5 sums, as with SSE-KMS.
type opaqueETags struct{ objectstore.Bucket }

func (b opaqueETags) List(ctx context.Context, prefix, after string) ([]objectstore.Object, error) {
	objects, err := b.Bucket.List(ctx, prefix, after)
	for i := range objects {
		objects[i].ETag = "opaque" + objects[i].ETag
	}
	return objects, err
}

func TestListingReadsTagsOnlyIfItMust(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	first, second := b.member.push(web, "v1", "first"), b.member.push(web, "v2", "second")
	var reads atomic.Int64
	b.bucket.setHook(func(_ context.Context, key string) error {
		if strings.Contains(key, dirTags) && !strings.HasSuffix(key, "/") {
			reads.Add(1)
		}
		return nil
	})
	check := func(wantOfFirst string, wantReads int64) {
		t.Helper()
		reads.Store(0)
		images, err := b.nodes[0].Images(t.Context(), b.shop(), "")
		tags := map[string]string{}
		for _, image := range images {
			tags[image.Digest] = fmt.Sprint(image.Tags)
		}
		if err != nil || tags[sum(first)] != wantOfFirst || reads.Load() != wantReads {
			t.Errorf("got %v and %v after %d reads of tags; want %s for the first image after %d", tags, err, reads.Load(), wantOfFirst, wantReads)
		}
	}
	check("[v1]", 0)
	b.member.put(web, "v2", first).want(201)
	check("[v1 v2]", 0)
	b.member.put(web, "v1", second).want(201)
	b.nodes[0].cfg.Bucket = opaqueETags{b.bucket}
	check("[v2]", 2)
}
