package toolstore

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

const (
	// stallTimeout ends a read that makes no progress.
	stallTimeout = 10 * time.Second
	// slowestUpload, in bytes a second, extends that timeout for an upload.
	slowestUpload = 128 << 10
	// outagePause is how long a session leaves an unavailable bucket alone, so that its misses stay quick.
	outagePause = time.Minute
)

// The kinds of a scope's objects.
const (
	kindPack  = "packs"
	kindIndex = "index"
	kindPlan  = "plans"
)

var errOutage = ci.Errorf(ci.Unavailable, "the bucket is unavailable")

// bucket is a session's access to the bucket, with timeouts.
type bucket struct {
	current      func() objectstore.Bucket
	prefix, tool string

	pausedUntil          atomic.Pointer[time.Time]
	downloaded, uploaded atomic.Int64
}

func (b *bucket) key(s *scope, kind, name string) string {
	return b.prefix + caches.ToolPrefix(s.id.String(), kind, b.tool, s.ToolCacheScope) + name
}

// isMissing accepts Forbidden, which S3 answers for a missing key if the caller may not list the whole bucket.
func isMissing(err error) bool {
	return ci.KindOf(err) == ci.NotFound || ci.KindOf(err) == ci.Forbidden
}

func (b *bucket) paused() bool {
	until := b.pausedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// call runs a request, which can extend its timeout through the timer.
func (b *bucket) call(ctx context.Context, request func(context.Context, *time.Timer) error) error {
	if b.paused() {
		return errOutage
	}
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(stallTimeout, cancel)
	defer timer.Stop()
	err := request(limited, timer)
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if limited.Err() != nil || ci.KindOf(err) == ci.Unavailable {
		b.pausedUntil.Store(new(time.Now().Add(outagePause)))
		return errOutage
	}
	return err
}

// read passes at most n bytes of an object to consume.
func (b *bucket) read(ctx context.Context, key string, offset, n int64, consume func(io.Reader) error) error {
	return b.call(ctx, func(ctx context.Context, timer *time.Timer) error {
		body, err := b.current().Get(ctx, key, offset, n)
		if err != nil {
			return err
		}
		defer body.Close()
		return consume(io.TeeReader(io.LimitReader(body, n), progress{b, timer}))
	})
}

func (b *bucket) readAll(ctx context.Context, key string, offset int64, n int) (data []byte, err error) {
	err = b.read(ctx, key, offset, int64(n), func(r io.Reader) error {
		data, err = io.ReadAll(r)
		return err
	})
	return data, err
}

// progress counts a download, and keeps it from timing out.
type progress struct {
	bucket *bucket
	timer  *time.Timer
}

func (p progress) Write(data []byte) (int, error) {
	p.bucket.downloaded.Add(int64(len(data)))
	p.timer.Reset(stallTimeout)
	return len(data), nil
}

func (b *bucket) write(ctx context.Context, key string, r io.Reader, size int64) error {
	return b.call(ctx, func(ctx context.Context, timer *time.Timer) error {
		timer.Reset(stallTimeout + time.Duration(size/slowestUpload)*time.Second)
		_, err := b.current().Put(ctx, key, r, size, objectstore.PutOptions{})
		if err == nil {
			b.uploaded.Add(size)
		}
		if isMissing(err) {
			return errors.New("the bucket refuses this agent's uploads")
		}
		return err
	})
}

// list returns the first page of objects.
func (b *bucket) list(ctx context.Context, prefix string) (page []objectstore.Object, err error) {
	err = b.call(ctx, func(ctx context.Context, _ *time.Timer) error {
		page, err = b.current().List(ctx, prefix, "")
		return err
	})
	return page, err
}

func (b *bucket) delete(ctx context.Context, keys []string) error {
	return b.call(ctx, func(ctx context.Context, _ *time.Timer) error { return b.current().Delete(ctx, keys...) })
}
