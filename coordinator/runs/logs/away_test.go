package logs

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/memcache"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// wantMissing reads a page that says that records are left out.
func (b *bed) wantMissing(q Query, missing, next int64) {
	b.t.Helper()
	p := b.read(q)
	if p.Missing != missing || p.Next != next || p.End || len(p.Records) != 1 {
		b.t.Fatalf("read %+v: got %+v, want %d missing and next %d", q, p, missing, next)
	}
	word := fmt.Sprintf("%d lines are missing here for now", missing)
	if r := p.Records[0]; r.Stream != logpath.System || !strings.HasPrefix(string(r.Data), word) {
		b.t.Errorf("read %+v: %s says %q", q, r.Stream, r.Data)
	}
}

// A log whose beginning only the bucket has is followed also while that is away.
func TestFollowWithoutTheBucket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 30)
		b.ship(20, true)
		b.givenBack = 15
		b.want(Query{Limit: 100}, "0-19 next 20 end false")
		b.bucket.Down(true)
		b.wantMissing(Query{Limit: 100}, 15, 15)
		b.want(Query{From: 15, Limit: 100}, "15-29 next 30 end false")
		b.wantMissing(Query{Tail: 20, Limit: 100}, 5, 15)
		b.agentDone = true
		b.wantMissing(Query{From: 14, Limit: 100}, 1, 15)
		b.bucket.Down(false)
		b.want(Query{Limit: 100}, "0-19 next 20 end false")

		b.put(b.log.Path.Chunk(1), []byte("no zstd"))
		b.reader.chunks = memcache.New[string, *chunk](cacheBytes)
		if p, err := b.reader.Read(t.Context(), b.log, Query{Limit: 100}); err == nil {
			t.Errorf("the bucket answers, with a chunk that is broken: got %+v", p)
		}
		b.bucket.Down(true)
		b.over.Store(true)
		if p, err := b.reader.Read(t.Context(), b.log, Query{Limit: 100}); ci.KindOf(err) != ci.Unavailable {
			t.Errorf("the attempt is over: got %+v, %v", p, err)
		}
	})
}

// hanging is a bucket that never answers for one key.
type hanging struct {
	objectstore.Bucket
	key string
}

func (h hanging) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if key != h.key {
		return h.Bucket.Get(ctx, key, off, n)
	}
	<-ctx.Done()
	return nil, ci.Errorf(ci.Unavailable, "no answer: %w", ctx.Err())
}

// What the bucket gives before it hangs is shown, and only the rest is missing.
func TestFollowWhileTheBucketHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 30)
		b.ship(10, true)
		b.ship(10, true)
		b.givenBack = 15
		b.reader.cfg.Bucket = hanging{b.bucket, b.log.Path.Chunk(2)}
		b.want(Query{Limit: 100, Wait: time.Minute}, "0-9 next 10 end false")
		start := time.Now()
		b.wantMissing(Query{From: 10, Limit: 100, Wait: time.Minute}, 5, 15)
		if d := time.Since(start); d != awayAfter {
			t.Errorf("live lines come after %s", d)
		}
		start = time.Now()
		b.wantMissing(Query{From: 10, Limit: 100}, 5, 15)
		if d := time.Since(start); d != graceOfWait {
			t.Errorf("who does not wait sees live lines after %s", d)
		}
		for range maxReads {
			b.reader.reads <- struct{}{} // others hang, too
		}
		b.wantMissing(Query{From: 10, Limit: 100}, 5, 15)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if p, err := b.reader.Read(ctx, b.log, Query{From: 10, Limit: 100}); ci.KindOf(err) != ci.Canceled {
			t.Errorf("the caller, not the bucket, had no more time: got %+v, %v", p, err)
		}
	})
}

// A bucket that is away for a moment leaves no gap.
func TestFollowThroughAHiccup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 30)
		b.ship(20, true)
		b.givenBack = 15
		for _, wait := range []time.Duration{0, time.Minute} {
			b.bucket.Down(true)
			time.AfterFunc(graceOfWait/2, func() { b.bucket.Down(false) })
			b.want(Query{Limit: 100, Wait: wait}, "0-19 next 20 end false")
		}
	})
}
