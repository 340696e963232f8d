package agent

import (
	"testing"
	"time"
)

// The first bucket change applies immediately, and later ones back off.
func TestStoreRest(t *testing.T) {
	t.Parallel()
	if !(restartState{}).nextStoreChange().Before(wallNow()) {
		t.Error("the first one has to wait")
	}
	now := wallNow()
	for stores, want := range map[int]time.Duration{1: time.Minute, 2: 2 * time.Minute, 4: 8 * time.Minute, 100: maxStoreChangeBackoff} {
		if got := (restartState{storeChanges: stores, storeChangedAt: now}).nextStoreChange().Sub(now); got != want {
			t.Errorf("after %d changes it waits for %s, not %s", stores, got, want)
		}
	}
}
