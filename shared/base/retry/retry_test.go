package retry

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestDelay(t *testing.T) {
	t.Parallel()
	doubling := Backoff{Initial: 100, Max: 1000}
	for name, c := range map[string]struct {
		backoff     Backoff
		n           int
		least, most time.Duration
	}{
		"before the first": {doubling, -1, 100, 100},
		"doubled":          {doubling, 3, 800, 800},
		"no overflow":      {doubling, 1 << 30, 1000, 1000},
		"spread":           {Spread(400, 1000), 2, 450, 1350},
	} {
		for range 100 {
			got := c.backoff.Delay(c.n)
			if got < c.least || got > c.most {
				t.Fatalf("%s: got %d, want %d to %d", name, got, c.least, c.most)
			}
		}
	}
}

func TestSleepEndsWithTheContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeoutCause(t.Context(), 4*time.Second, io.EOF)
		defer cancel()
		b := Backoff{Initial: time.Second, Max: time.Minute}
		b.Next()
		b.Reset()
		for i, want := range []error{nil, nil, io.EOF} {
			err := b.Sleep(ctx)
			if !errors.Is(err, want) {
				t.Errorf("sleep %d: got %v, want %v", i, err, want)
			}
		}
	})
}
