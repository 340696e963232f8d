package cron

import (
	"testing"
	"time"
)

func TestIntervalTicksDoNotDrift(t *testing.T) {
	timer, err := ParseTimer("@every 1m30s", "", "")
	if err != nil {
		t.Fatal(err)
	}
	tick := time.Unix(9000, 0)
	for _, late := range []time.Duration{0, time.Nanosecond, 89 * time.Second} {
		if got := timer.Next(tick.Add(late)); got.Sub(tick) != 90*time.Second {
			t.Errorf("%s after a tick, the next is %s after it", late, got.Sub(tick))
		}
	}
	for _, expr := range []string{"@every", "@every 4s", "@every 25h", "@every 5.5s", "@every -1m", "@every day"} {
		if _, err := ParseTimer(expr, "", ""); err == nil {
			t.Errorf("%q was accepted", expr)
		}
	}
}
