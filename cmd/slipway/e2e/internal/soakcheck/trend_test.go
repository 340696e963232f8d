package soakcheck

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// A leak of 1 MiB an hour stays far below the slack in 30 minutes, and so does each kind of noise.
func TestSlowLeakIsToldFromNoise(t *testing.T) {
	const length, seeds = 30 * time.Minute, 200
	for name, c := range map[string]struct {
		shape func(minutes float64) float64
		leak  bool
	}{
		"level":              {func(float64) float64 { return 0 }, false},
		"a pool fills once":  {func(m float64) float64 { return 600 * min(1, max(0, m-20)) }, false},
		"a cache warms up":   {func(m float64) float64 { return 100 * min(m, 14) }, false},
		"a sawtooth":         {func(m float64) float64 { return 100 * float64(int(m)%7) }, false},
		"a leak":             {func(m float64) float64 { return 1024 * m / 60 }, true},
		"a leak in portions": {func(m float64) float64 { return 64 * float64(int(m/2)) }, true},
	} {
		found := 0
		for seed := range uint64(seeds) {
			r := rand.New(rand.NewPCG(seed, 0))
			var samples []Sample
			for at := time.Duration(0); at < length; at += 12 * time.Second {
				value := 20000 + c.shape(at.Minutes()) + 25*r.NormFloat64()
				if r.IntN(4) == 0 { // a build is running
					value += 2000 * r.Float64()
				}
				samples = append(samples, Sample{at, int64(value)})
			}
			if _, v := CheckLevels(map[Series][]Sample{{"agent", "", Heap}: samples}, length); len(v) > 0 {
				found++
				if !strings.Contains(v[0], "grows steadily") {
					t.Fatalf("%s, seed %d: %v", name, seed, v)
				}
			}
		}
		if c.leak && found < seeds*95/100 || !c.leak && found > 0 {
			t.Errorf("%s: reported as a leak for %d of %d seeds", name, found, seeds)
		}
	}
}

func TestRetainedHistoryIsNoLeak(t *testing.T) {
	t.Parallel()
	for growsFor, leaks := range map[time.Duration]bool{historyFills: false, time.Hour: true} {
		var samples []Sample
		for at := time.Duration(0); at < time.Hour; at += 20 * time.Second {
			samples = append(samples, Sample{At: at, Value: int64(1024 * min(at, growsFor).Hours())})
		}
		_, v := CheckLevels(map[Series][]Sample{{Daemon: "coordinator", Resource: CoordinatorHeap}: samples}, time.Hour)
		if found := len(v) > 0; found != leaks {
			t.Errorf("growth for %s: %v", growsFor, v)
		}
	}
}
