package lifecycle

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestEvery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		calls := 0
		if err := Every(ctx, time.Second, func() { calls++ }); err != nil || calls != 3 {
			t.Errorf("%d calls in three and a half pauses (%v)", calls, err)
		}
	})
}
