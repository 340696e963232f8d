package shardplan

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/shared/base/median"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
	"github.com/slipway-ci/slipway/shared/spec"
)

// ownDurations returns the seconds of this project's end-to-end tests, by package and name.
func ownDurations(t *testing.T) (names []string, seconds map[string]float64) {
	data, err := os.ReadFile("testdata/durations.txt")
	if err != nil {
		t.Fatal(err)
	}
	seconds = map[string]float64{}
	for _, line := range strings.Split(strings.TrimSpace(string(data)), "\n")[1:] {
		var s float64
		var pkg, name string
		_, err := fmt.Sscan(line, &s, &pkg, &name)
		if err != nil {
			t.Fatal(err)
		}
		seconds[pkg+"."+name] = s
		names = append(names, pkg+"."+name)
	}
	slices.Sort(names)
	return names, seconds
}

// slowest returns the duration of the slowest shard, as a multiple of a bound that no plan can
// beat: the mean of the shards, or the longest test.
func slowest(a testsplit.Answer, names []string, seconds map[string]float64) float64 {
	load, total, longest := make([]float64, a.Count), 0.0, 0.0
	for i, name := range names {
		load[a.Shards[i]] += seconds[name]
		total += seconds[name]
		longest = max(longest, seconds[name])
	}
	return slices.Max(load) / max(total/float64(a.Count), longest)
}

func TestOwnTestsAreBalanced(t *testing.T) {
	t.Parallel()
	names, seconds := ownDurations(t)
	for name, tt := range map[string]struct {
		// noise is how far the earlier runs are off, and unknown the share of new tests.
		noise, unknown float64
		mustMeetGoal   bool
	}{
		"exact durations":          {mustMeetGoal: true},
		"durations off by 30%":     {noise: 0.3, mustMeetGoal: true},
		"the same, and 5% are new": {noise: 0.3, unknown: 0.05},
		"no history":               {unknown: 1},
	} {
		t.Run(name, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(1, 1)) // the figures are published
			var ratios []float64
			for range 5 {
				b := newBed(t)
				known := slices.DeleteFunc(slices.Clone(names), func(string) bool { return rng.Float64() < tt.unknown })
				for range maxSamples {
					var cases strings.Builder
					for _, name := range known {
						cases.WriteString(passed(name, seconds[name]*(1+tt.noise*(2*rng.Float64()-1))))
					}
					b.record("name: n", ci.Run{}, cases.String())
				}
				ratios = append(ratios, slowest(b.split("shards: 4", ci.Run{}, names...), names, seconds))
			}
			t.Logf("%d tests: the slowest of four shards takes %.3fx the lower bound, at worst %.3fx", len(names), median.Of(ratios), slices.Max(ratios))
			if tt.mustMeetGoal && slices.Max(ratios) > 1.1 {
				t.Error("the goal is 1.1x")
			}
		})
	}
}

func TestExchangesImproveTheGreedyOrder(t *testing.T) {
	t.Parallel()
	// The worst case of the greedy order for four shards, which gives 15.
	d := balance([]int64{7, 7, 6, 6, 5, 5, 4, 4, 4}, 4)
	if slices.Max(d.load) > 13 {
		t.Errorf("the loads are %v, and the best are 12", d.load)
	}
}

func TestLargestPlanFitsALogEntry(t *testing.T) {
	t.Parallel()
	shardOf := make([]int, testsplit.MaxTests)
	for i := range shardOf {
		shardOf[i] = i % spec.MaxSteps
	}
	packed := pack(shardOf, spec.MaxSteps)
	if !slices.Equal(unpack(packed, len(shardOf), spec.MaxSteps), shardOf) {
		t.Error("unpack does not reverse pack")
	}
	size := len(packed) + 9*spec.MaxSteps + 4<<10 // with the expected durations and the rest
	if size > consensus.MaxBatch {
		t.Errorf("the plan takes %d bytes", size)
	}
}
