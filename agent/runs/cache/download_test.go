package cache

import (
	"context"
	"crypto/rand"
	"io"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

// racedBucket calls afterFirst between the first range and the others.
type racedBucket struct {
	objectstore.Bucket
	mu         sync.Mutex
	afterFirst func()
}

func (b *racedBucket) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.afterFirst()
	return b.Bucket.Get(ctx, key, off, n)
}

func TestArchiveIsReplacedDuringItsDownload(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	uploader := newHost(t, bucket)
	latest := make([]byte, rangeSize+1000)
	upload := func() {
		latest = append(latest, 0)
		_, _ = rand.Read(latest)
		pass(t, uploader, remoteRequest("k"), func(dir string) { put(t, dir, string(latest)) })
	}
	upload()
	text, log := restored(t, &racedBucket{Bucket: bucket, afterFirst: sync.OnceFunc(upload)}, remoteRequest("k"))
	if text != string(latest) {
		t.Errorf("restored %d other bytes: %s", len(text), log)
	}
}
