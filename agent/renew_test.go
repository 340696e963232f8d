package agent

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A long wait ends on time, or when its context is canceled.
func TestAwake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		wait := 100*time.Minute + time.Second
		if !sleepUntil(t.Context(), wallNow().Add(wait)) || time.Since(began) != wait {
			t.Errorf("it took %s of %s", time.Since(began), wait)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if sleepUntil(ctx, wallNow().Add(2*time.Hour)) {
			t.Error("it outlives its context")
		}
	})
}
