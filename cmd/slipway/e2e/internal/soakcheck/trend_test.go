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
				samples = append(samples, Sample{At: at, Value: int64(value)})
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

// linear returns a sample for every 20 seconds of a series with a constant growth per hour.
func linear(length time.Duration, rate float64) (samples []Sample) {
	for at := time.Duration(0); at < length; at += 20 * time.Second {
		samples = append(samples, Sample{At: at, Value: int64(rate * at.Hours())})
	}
	return samples
}

func TestGrowthLimits(t *testing.T) {
	for name, c := range map[string]struct {
		resource Resource
		length   time.Duration
		rate     float64
		want     string
	}{
		"slow heap leak":             {Heap, 30 * time.Minute, 512, "grows steadily"},
		"slow disk leak":             {Disk, 30 * time.Minute, 512, "grows steadily"},
		"mirror within its budget":   {Mirrors, 30 * time.Minute, 0.9 * Mirrors.Budget, ""},
		"mirror above its budget":    {Mirrors, 30 * time.Minute, 1.2 * Mirrors.Budget, "grows steadily"},
		"metrics in a long run":      {Metrics, 6 * time.Hour, 0.9 * Metrics.Budget, ""},
		"metrics above their budget": {Metrics, 30 * time.Minute, 2 * Metrics.Budget, "grew from"},
		"run too short for a trend":  {Heap, 5 * time.Minute, 0, "too few samples"},
	} {
		t.Run(name, func(t *testing.T) {
			series := Series{Daemon: "daemon", Resource: c.resource}
			_, violations := CheckLevels(map[Series][]Sample{series: linear(c.length, c.rate)}, c.length)
			got := strings.Join(violations, "\n")
			if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestRoleWithTooFewSamples(t *testing.T) {
	const length = 30 * time.Minute
	samples := map[Series][]Sample{
		{"coordinator", "follower", Heap}: linear(length, 0),
		{"coordinator", "leader", Heap}:   linear(length/2, 0),
	}
	levels, violations := CheckLevels(samples, length)
	if len(violations) > 0 || len(levels) != 2 || levels[1].Trend.Known {
		t.Errorf("got %v and %v, want no violation, and the leader listed without a trend", violations, levels)
	}
	_, violations = CheckLevels(samples, length, "coordinator")
	if len(violations) != 1 || !strings.HasPrefix(violations[0], "coordinator as leader: too few samples") {
		t.Errorf("with every role required: got %v, want too few samples of the leader", violations)
	}
}

func TestRestartedCoordinatorMayWarmUp(t *testing.T) {
	const length = 30 * time.Minute
	for name, c := range map[string]struct {
		warm      int64
		restarted bool
		want      int
	}{
		"below the warm level": {warm: 5000, restarted: true},
		"above the warm level": {warm: 1000, restarted: true, want: 1},
		"without a restart":    {warm: 5000, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			level, growing := linear(length, 0), linear(length, 6000)
			for i := range level {
				level[i].Value = c.warm
				if c.restarted && growing[i].At > length/2 {
					growing[i].Process = 2
				}
			}
			_, violations := CheckLevels(map[Series][]Sample{{"a", "leader", Heap}: level, {"b", "leader", Heap}: growing}, length)
			if len(violations) != c.want {
				t.Errorf("got %v", violations)
			}
		})
	}
}
