package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// maxFlaky is the number of tests that one run may repeat.
const maxFlaky = 2

// event is a line of `go tool test2json`.
type event struct {
	Action  string
	Test    string
	Output  string
	Elapsed float64
}

// result is the outcome of a job.
type result struct {
	job      *job
	log      string // the path of the complete output
	events   []event
	exitCode int
	elapsed  time.Duration
	// problems is empty if the job passed.
	problems []string
	// repetition is the second attempt, if there was one.
	repetition *result
}

const raceReport = "WARNING: DATA RACE"

// crash matches a report of Go's runtime, also in a server's log that the test printed.
var crash = regexp.MustCompile(raceReport + `|panic: |runtime/panic\.go:|fatal error: |goroutine \d+ .*\[running`)

// judge returns the reasons why a job failed. The exit code alone is not trusted: every test must report its own result.
func judge(r *result, allowSkips bool) []string {
	var problems []string
	outcomes := r.outcomes()
	for _, t := range r.job.tests {
		switch outcomes[t.name].Action {
		case "pass", "skip":
		case "fail":
			problems = append(problems, t.name+" failed")
		default:
			problems = append(problems, t.name+" did not finish")
		}
	}
	for _, name := range r.skipped() {
		if !allowSkips {
			problems = append(problems, name+" was skipped, which SLIPWAY_NO_SKIP=1 forbids")
		}
	}
	if len(problems) == 0 && r.exitCode != 0 {
		problems = append(problems, fmt.Sprintf("the tests passed, but their process exited with %d", r.exitCode))
	}
	// A child process can report a race without failing its test.
	if strings.Contains(r.output(everyTest), raceReport) {
		problems = append(problems, "data race")
	}
	return problems
}

// toRepeat returns the failed jobs that get a second attempt. If there are too many, the run fails anyway, and none does.
func toRepeat(results []*result) []*result {
	var failed []*result
	for _, r := range results {
		if r.repeatable() {
			failed = append(failed, r)
		}
	}
	if len(failed) > maxFlaky {
		return nil
	}
	return failed
}

func (r *result) repeatable() bool {
	t := r.job.tests[0]
	ordinaryFailure := r.exitCode == 1 && r.outcomes()[t.name].Action == "fail"
	runs := 0 // -test.count looks for flaky tests, so it must not forgive them
	for _, e := range r.events {
		if e.Action == "run" && e.Test == t.name {
			runs++
		}
	}
	return t.endToEnd() && !t.once && ordinaryFailure && runs == 1 && !crash.MatchString(r.output(everyTest))
}

// flaky reports whether the job failed and then passed.
func (r *result) flaky() bool {
	again := r.repetition
	return again != nil && len(again.problems) == 0 && slices.Equal(again.skipped(), r.skipped())
}

// skipped returns the names of the tests and subtests that were skipped.
func (r *result) skipped() []string {
	var names []string
	for name, outcome := range r.outcomes() {
		if outcome.Action == "skip" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// outcomes returns the last event of each test and subtest that finished. With -test.count, a failure is final.
func (r *result) outcomes() map[string]event {
	outcomes := map[string]event{}
	for _, e := range r.events {
		finished := e.Action == "pass" || e.Action == "fail" || e.Action == "skip"
		if finished && e.Test != "" && outcomes[e.Test].Action != "fail" {
			outcomes[e.Test] = e
		}
	}
	return outcomes
}

func everyTest(string) bool { return true }

// output returns what the selected tests printed. Output outside of tests has the empty name.
func (r *result) output(selected func(test string) bool) string {
	var text strings.Builder
	for _, e := range r.events {
		if selected(e.Test) && !strings.HasPrefix(e.Output, "=== ") {
			text.WriteString(e.Output)
		}
	}
	return text.String()
}
