package memberhealth

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimerFollowsASlowDisk(t *testing.T) {
	t.Parallel()
	const quick, slow = 2 * time.Millisecond, 400 * time.Millisecond
	for name, pause := range map[string]time.Duration{"busy": 0, "idle": 5 * time.Second} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var timer Timer
				write := func(each, total, want time.Duration) {
					t.Helper()
					for begun := time.Now(); time.Since(begun) < total; {
						<-time.After(pause)
						timer.Start()
						<-time.After(each)
						timer.Stop()
					}
					got := timer.Typical()
					if got != want {
						t.Fatalf("after writes of %s for %s: got %s, want %s", each, total, got, want)
					}
				}
				write(slow, slow, 0)
				write(quick, time.Minute, quick)
				write(3*time.Second, time.Second, quick)
				write(slow, 20*time.Second, slow)
				write(quick, 20*time.Second, quick)
				write(20*time.Second, time.Minute, 20*time.Second)
				timer.Start()
				<-time.After(time.Hour)
				if timer.Typical() != time.Hour {
					t.Errorf("a write that hangs counts as %s", timer.Typical())
				}
				timer.Stop()
				write(quick, 20*time.Second, quick)
				<-time.After(time.Minute)
				if timer.Typical() != 0 {
					t.Errorf("without writes, the latency is %s", timer.Typical())
				}
			})
		})
	}
}

func TestLatencyWarnings(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		latency Latency
		want    string
	}{
		"unknown":        {},
		"across regions": {latency: Latency{Fsync: 10 * time.Millisecond, Commit: 200 * time.Millisecond}},
		"own disk":       {Latency{Fsync: 400 * time.Millisecond, Commit: time.Second}, "an fsync of the Raft log takes 400ms"},
		"other cause":    {Latency{Fsync: time.Millisecond, Commit: time.Second}, "a commit takes 1s"},
	} {
		got := tc.latency.Warnings()
		if len(got) != min(1, len(tc.want)) || !strings.Contains(strings.Join(got, ""), tc.want) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
