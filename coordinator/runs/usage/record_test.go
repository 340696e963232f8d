package usage

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// remoteBucket delays each request, and refuses to read one key.
type remoteBucket struct {
	objectstore.Bucket
	latency time.Duration
	refused string
}

func (b remoteBucket) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	<-time.After(b.latency)
	if key == b.refused {
		return nil, ci.Errorf(ci.Forbidden, "InvalidObjectState")
	}
	return b.Bucket.Get(ctx, key, off, n)
}

func (b remoteBucket) Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error) {
	<-time.After(b.latency)
	return b.Bucket.Put(ctx, key, r, size, opt)
}

func (b remoteBucket) List(ctx context.Context, prefix, after string) ([]objectstore.Object, error) {
	<-time.After(b.latency)
	return b.Bucket.List(ctx, prefix, after)
}

func TestRecordKeepsUpWithManyTenants(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		h := f.history(remoteBucket{Bucket: f.bucket, latency: 20 * time.Millisecond}, f.Store.View)
		var runs []*ci.Run
		for i := range 600 {
			runs = append(runs, finishedRun(ci.TenantID(fmt.Sprint("t", i)), "w", "s", executed(ci.AttemptFailed, time.Minute)))
		}
		for _, limit := range []time.Duration{3 * time.Second, 0} { // a recorded run needs no request
			began := time.Now()
			f.check(h.Record(t.Context(), runs))
			took := time.Since(began)
			if took > limit || len(f.bucket.Keys()) != len(runs) {
				t.Errorf("%d summaries took %s of simulated time, want at most %s", len(f.bucket.Keys()), took, limit)
			}
		}
	})
}

func TestLargeDaysAreRewrittenInTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const rewrite = 3 * time.Second // a listing, a read and a write
		f := newFixture(t)
		h := f.history(remoteBucket{Bucket: f.bucket, latency: time.Second}, f.Store.View)
		record := func(attempts int, tenants ...ci.TenantID) time.Duration {
			var runs []*ci.Run
			for _, name := range tenants {
				finished := make([]*ci.Attempt, attempts)
				for i := range finished {
					finished[i] = executed(ci.AttemptFailed, time.Minute)
				}
				runs = append(runs, finishedRun(name, "w", "s", finished...))
			}
			began := time.Now()
			f.check(h.Record(t.Context(), runs))
			return time.Since(began)
		}
		record(largeWrite+1, "a", "b")
		record(1, "small")

		took := record(1, "a", "b")
		if took != 2*rewrite {
			t.Errorf("two large days took %s of simulated time, want %s", took, 2*rewrite)
		}
		took = record(1, "a", "small")
		if took != rewrite {
			t.Errorf("a large and a small day took %s of simulated time, want %s", took, rewrite)
		}
		f.expect(h, 2*(largeWrite+1)+3, "") // the tenant "small" is not in the state
	})
}

func TestUnreadableSummaryDoesNotBlockArchiving(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.fail(f.create("a"), 0, time.Minute)
		f.fail(f.create("b"), 0, time.Minute)
		f.expect(f.history(f.bucket, f.Store.View), 2, "")
		f.put(f.summaryKey("a"), strings.NewReader("damaged"))
		refused := f.summaryKey("b")
		h := f.history(remoteBucket{Bucket: f.bucket, refused: refused}, f.Store.View)
		f.keep(h)
		advance(2 * time.Hour)
		if f.Store.View().Finished() > 0 {
			t.Error("runs remain in the state")
		}
		f.expect(h, 2, "InvalidObjectState")
		_, err := f.bucket.Stat(t.Context(), refused)
		f.check(err)
	})
}
