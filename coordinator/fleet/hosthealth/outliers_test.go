package hosthealth

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// attemptsOf returns one attempt of a step in each of n runs.
func attemptsOf(n int, step Step, each func(i int) (host ci.AgentID, failed bool)) []Attempt {
	var attempts []Attempt
	for i := range n {
		host, failed := each(i)
		attempts = append(attempts, Attempt{Step: step, Run: ci.RunID(fmt.Sprint(i)), Host: host, At: time.Unix(int64(i), 0), Failed: failed})
	}
	return attempts
}

var hosts = []ci.AgentID{"a", "b", "c"}

func TestOutliers(t *testing.T) {
	t.Parallel()
	test := Step{ID: "test"}
	badB := func(i int) (ci.AgentID, bool) { return hosts[i%3], i%3 == 1 }
	healthy := attemptsOf(60, Step{ID: "lint"}, func(i int) (ci.AgentID, bool) { return hosts[i%3], false })
	var badCommit []Attempt
	for s := range 50 {
		badCommit = append(badCommit, attemptsOf(3, Step{ID: fmt.Sprint(s)}, badB)...)
	}
	for name, c := range map[string]struct {
		attempts []Attempt
		want     []ci.AgentID
	}{
		"a step fails on one host":           {attemptsOf(30, test, badB), []ci.AgentID{"b"}},
		"a step often fails on one host":     {attemptsOf(90, test, func(i int) (ci.AgentID, bool) { return hosts[i%3], i%6 == 1 }), []ci.AgentID{"b"}},
		"a small sample":                     {attemptsOf(15, test, badB), nil},
		"a step fails everywhere":            {attemptsOf(90, test, func(i int) (ci.AgentID, bool) { return hosts[i%3], true }), nil},
		"a failing step stays on its host":   {attemptsOf(90, test, func(int) (ci.AgentID, bool) { return "b", true }), nil},
		"many steps fail in a single commit": {badCommit, nil},
		"a step breaks, stays on its host and is fixed": {attemptsOf(90, test, func(i int) (ci.AgentID, bool) {
			if i >= 20 && i < 70 {
				return "b", true
			}
			return "a", false
		}), nil},
		"a step fails in another pool": {slices.Concat(
			attemptsOf(30, Step{ID: "test", Pool: "arm"}, func(int) (ci.AgentID, bool) { return "b", true }),
			attemptsOf(30, test, func(int) (ci.AgentID, bool) { return "a", false }),
		), nil},
	} {
		got := slices.Sorted(maps.Keys(Outliers(slices.Concat(c.attempts, healthy))))
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: found %v, want %v", name, got, c.want)
		}
	}
}

func TestFlakyStepsMarkNoHost(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	uneven := []ci.AgentID{"a", "a", "a", "b", "c"}
	for round := range 200 {
		rate := random.Float64() / 2
		attempts := attemptsOf(200, Step{}, func(int) (ci.AgentID, bool) { return uneven[random.IntN(len(uneven))], random.Float64() < rate })
		if found := Outliers(attempts); len(found) > 0 {
			t.Errorf("round %d, with a failure rate of %.2f on all hosts: %v", round, rate, found)
		}
	}
}
