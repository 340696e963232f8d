package logship

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

// slowBucket accepts one object at a time, at a fixed rate in bytes per second.
type slowBucket struct {
	*objectstoretest.Fake
	rate int64
	turn chan struct{} // capacity 1
}

func newSlowBucket(rate int64) *slowBucket {
	return &slowBucket{Fake: objectstoretest.Memory(), rate: rate, turn: make(chan struct{}, 1)}
}

func (b *slowBucket) Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error) {
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return "", ctx.Err()
	}
	t := time.NewTimer(time.Duration(size) * time.Second / time.Duration(b.rate))
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
		return "", ctx.Err()
	}
	return b.Fake.Put(ctx, key, r, size, opt)
}

// writeWithBackpressure calls Room before each Write, as the supervisor does.
func writeWithBackpressure(t *testing.T, l *Log, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		if err := l.Room(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := l.Write(line(i)); err != nil {
			t.Fatal(err)
		}
	}
}

// A slow store only delays a log: the writer blocks, the quota is respected, and nothing is dropped.
func TestSlowStoreHoldsTheReader(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const quota, n = 4 << 20, 200_000 // 12 MB of spool
		b := newSlowBucket(20_000)        // of compressed text
		s := newLimitedShipper(b, 1<<30, quota)
		l, stop := start(t, s, t.TempDir())
		defer stop()
		began := time.Now()
		most := int64(0)
		for i := 0; i < n; i += 1000 {
			writeWithBackpressure(t, l, i, i+1000)
			most = max(most, onDisk(t, l.dir))
		}
		l.Ending()
		m, err := l.Finish(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		checkLines(t, fetch(t, b.Fake, m), n)
		if m.Truncated || most > quota {
			t.Errorf("at most %d bytes on disk with a quota of %d; %+v", most, quota, m)
		}
		t.Logf("%d bytes of text took %s; at most %d KiB on disk", m.Bytes, time.Since(began).Round(time.Second), most>>10)
	})
}

// An unavailable store blocks the writer briefly. The log then overflows and reports that.
func TestAbsentStoreEndsTheHold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const quota, n = 4 << 20, 120_000
		b := objectstoretest.Memory()
		b.Down(true)
		l, stop := start(t, newLimitedShipper(b, 1<<30, quota), t.TempDir())
		defer stop()
		began := time.Now()
		writeWithBackpressure(t, l, 0, n)
		if took := time.Since(began); took < defaultFailureTimeout/2 || took > 2*defaultFailureTimeout {
			t.Errorf("the reader was held for %s", took)
		}
		b.Down(false)
		m, err := l.Finish(t.Context())
		if err != nil || !m.Truncated {
			t.Errorf("%+v, %v", m, err)
		}
		got := fetch(t, b, m)
		if checkCut(t, got, n); !hasMessage(got, "no disk space left for logs") {
			t.Error("the log does not say why it was cut")
		}
	})
}

// A finished step's remaining output may use the last quarter of the quota, and delays the outcome
// by at most maxBlockAfterExit.
func TestEndOfALogIsNotHeldForLong(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const quota = 4 << 20
		b := newSlowBucket(1000) // the entire log would take two hours
		l, stop := start(t, newLimitedShipper(b, 1<<30, quota), t.TempDir())
		defer stop()
		short, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		n := 0
		for ; l.Room(short) == nil; n++ {
			if err := l.Write(line(n)); err != nil {
				t.Fatal(err)
			}
		}
		if used := onDisk(t, l.dir); used < quota/2 || used > quota/4*3+batchBytes*2 {
			t.Errorf("the reader is held at %d bytes of a quota of %d", used, quota)
		}
		if err := l.Room(short); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a reader that is not wanted any more gets %v", err)
		}
		l.Ending()
		ended := time.Now()
		writeWithBackpressure(t, l, n, n+10_000) // fits in the quota
		if took := time.Since(ended); took > time.Second {
			t.Errorf("what has room was held for %s", took)
		}
		writeWithBackpressure(t, l, n+10_000, n+60_000)
		if took := time.Since(ended); took < maxBlockAfterExit/2 || took > 2*maxBlockAfterExit {
			t.Errorf("the end was held for %s", took)
		}
	})
}
