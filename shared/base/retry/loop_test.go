package retry

import (
	"cmp"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestLoop(t *testing.T) {
	t.Parallel()
	temporary := errors.New("temporary")
	stopped := errors.New("stopped")
	for name, c := range map[string]struct {
		third, want          error
		limit, timeout, took time.Duration
		tries, notices       int
	}{
		"success":             {tries: 3, notices: 2, took: 30},
		"permanent error":     {third: Permanent(io.EOF), want: io.EOF, tries: 3, notices: 2, took: 30},
		"limit":               {limit: 29, want: temporary, tries: 2, notices: 1, took: 10},
		"canceled in a pause": {timeout: 15, want: stopped, tries: 2, notices: 2, took: 15},
		"canceled before":     {timeout: -1, want: stopped, tries: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeoutCause(t.Context(), cmp.Or(c.timeout, time.Hour), stopped)
				defer cancel()
				var tries, notices int
				began := time.Now()
				loop := Loop{Backoff: Backoff{Initial: 10, Max: 100}, Limit: c.limit, Notify: func(error) { notices++ }}
				err := loop.Do(ctx, func() error {
					tries++
					if tries == 3 {
						return c.third
					}
					return temporary
				})
				if !errors.Is(err, c.want) || tries != c.tries || notices != c.notices || time.Since(began) != c.took {
					t.Errorf("got %v after %d tries, %d notices and %s", err, tries, notices, time.Since(began))
				}
			})
		})
	}
}
