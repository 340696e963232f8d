package results

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

// testName is all that identifies a test between reports. The order of tests that share it can change, and so can their shards.
type testName struct{ suite, name string }

func nameOf(t *testreport.Test) testName { return testName{t.Suite, t.Name} }

// Flakes finds the tests that failed in one attempt and passed in another with the same
// code, step and parameters, in any shard. A test that fails in only one matrix combination is not flaky.
func Flakes(reports []*Report) func(*Report, *testreport.Test) bool {
	groups := map[string][]*Report{}
	for _, r := range reports {
		key := r.setup()
		groups[key] = append(groups[key], r)
	}
	flaky := make(map[*Report]map[testName]bool, len(reports))
	for _, group := range groups {
		names := flakyNames(group)
		for _, r := range group {
			flaky[r] = names
		}
	}
	return func(r *Report, t *testreport.Test) bool {
		return t.Flaky || (t.Result != testreport.Skipped && flaky[r][nameOf(t)])
	}
}

// flakyNames compares reports with the same setup. A name that has failed is flaky if all tests with that name have passed in one run.
func flakyNames(group []*Report) map[testName]bool {
	failed := map[testName]bool{}
	runs := map[ci.RunID][]*Report{}
	for _, r := range group {
		runs[r.Run.ID] = append(runs[r.Run.ID], r)
		for i := range r.Tests {
			if r.Tests[i].Result == testreport.Failed {
				failed[nameOf(&r.Tests[i])] = true
			}
		}
	}
	best := tallies{}
	for _, reports := range runs {
		best.raise(tallyRun(reports, failed))
	}
	flaky := map[testName]bool{}
	for name, n := range best {
		flaky[name] = n.passed == n.ran
	}
	return flaky
}

// tally counts the different tests with one name.
type tally struct{ ran, passed int }

type tallies map[testName]tally

// raise keeps the maximum of each count.
func (t tallies) raise(other tallies) {
	for name, n := range other {
		t[name] = tally{ran: max(t[name].ran, n.ran), passed: max(t[name].passed, n.passed)}
	}
}

// tallyRun counts the wanted names. The attempts of a shard run the same tests, and other shards run other tests.
func tallyRun(reports []*Report, wanted map[testName]bool) tallies {
	shards := map[string]tallies{}
	for _, r := range reports {
		if shards[r.Def.ID] == nil {
			shards[r.Def.ID] = tallies{}
		}
		shards[r.Def.ID].raise(tallyAttempt(r, wanted))
	}
	sum := tallies{}
	for _, shard := range shards {
		for name, n := range shard {
			sum[name] = tally{ran: sum[name].ran + n.ran, passed: sum[name].passed + n.passed}
		}
	}
	return sum
}

func tallyAttempt(r *Report, wanted map[testName]bool) tallies {
	hasFailed := map[testID]bool{}
	for i := range r.Tests {
		t := &r.Tests[i]
		if t.Result != testreport.Skipped && wanted[nameOf(t)] {
			hasFailed[idOf(t)] = hasFailed[idOf(t)] || t.Result == testreport.Failed
		}
	}
	counts := tallies{}
	for id, failed := range hasFailed {
		name := testName{id.suite, id.name}
		n := counts[name]
		n.ran++
		if !failed {
			n.passed++
		}
		counts[name] = n
	}
	return counts
}
