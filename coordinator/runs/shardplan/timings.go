package shardplan

import (
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/shared/base/median"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/shardcheck"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

// maxSeconds bounds a duration, so that a wrong report cannot overflow a sum.
const maxSeconds = 7 * 24 * 3600

// timings collects the durations of the listed tests.
type timings struct {
	matcher *shardcheck.Matcher
	// passed and failed have each test's seconds in the runs, newest first. A failure may have ended
	// the test early or at a timeout, so it counts only for a test that has never passed.
	passed, failed [][]float64
	from           []ci.RunID
	// example describes a test case that matches no name.
	example    string
	unreadable bool
}

func newTimings(names []string) *timings {
	return &timings{matcher: shardcheck.NewMatcher(names), passed: make([][]float64, len(names)), failed: make([][]float64, len(names))}
}

// add takes the reports of one run.
func (t *timings) add(run ci.RunID, reports []*results.Report) {
	seconds, failed := map[int]float64{}, map[int]bool{}
	for _, r := range reports {
		if r.MayHoldSecrets() { // the plan would show its names to less trusted runs
			continue
		}
		own := ownSeconds(r.Tests)
		for i := range r.Tests {
			c := &r.Tests[i]
			names := t.matcher.Match(caseOf(c))
			if len(names) == 0 && t.example == "" {
				t.example = fmt.Sprintf("file %q, class %q and name %q", ci.Cut(c.File, 150), ci.Cut(c.Suite, 150), ci.Cut(c.Name, 150))
			}
			for _, name := range names {
				seconds[name] += own[i] / float64(len(names))
				failed[name] = failed[name] || c.Result == testreport.Failed
			}
		}
	}
	for name, s := range seconds {
		samples := &t.passed[name]
		if failed[name] {
			samples = &t.failed[name]
		}
		if len(*samples) < maxSamples {
			*samples = append(*samples, min(s, maxSeconds))
		}
	}
	if len(seconds) > 0 {
		t.from = append(t.from, run)
	}
}

// ownSeconds returns the duration of each case without its subtests, which Go reports as
// TestCart/empty and also includes in TestCart.
func ownSeconds(tests []testreport.Test) []float64 {
	type id struct{ suite, name string }
	own, index := make([]float64, len(tests)), make(map[id]int, len(tests))
	for i, c := range tests {
		own[i], index[id{c.Suite, c.Name}] = c.Seconds, i
	}
	for _, c := range tests {
		for name := c.Name; strings.Contains(name, "/"); {
			name = name[:strings.LastIndex(name, "/")]
			parent, ok := index[id{c.Suite, name}]
			if ok {
				own[parent] = max(0, own[parent]-c.Seconds)
				break
			}
		}
	}
	return own
}

// millis returns the expected duration of each test, and how many have a sample. The others get
// the mean of those. No duration is zero, so that the fastest tests are spread too.
func (t *timings) millis() (expected []int64, timed int) {
	expected = make([]int64, len(t.passed))
	var total int64
	for i, samples := range t.passed {
		if len(samples) == 0 {
			samples = t.failed[i]
		}
		if len(samples) > 0 {
			expected[i] = max(1, int64(median.Of(samples)*1000+0.5))
			total += expected[i]
			timed++
		}
	}
	mean := max(1, total/int64(max(1, timed)))
	for i := range expected {
		if expected[i] == 0 {
			expected[i] = mean
		}
	}
	return expected, timed
}

// whyNone explains why no test has a duration.
func (t *timings) whyNone() string {
	switch {
	case t.unreadable:
		return "the reports of earlier runs could not be read from the bucket"
	case t.example != "":
		return "no listed name matches the earlier reports, which have a test with " + t.example
	}
	return "no earlier run of this step has a usable JUnit report under the key tests"
}
