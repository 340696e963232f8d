package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// report prints results as they arrive.
type report struct {
	mu  sync.Mutex
	out io.Writer
}

func (p *report) printf(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(p.out, format, args...)
}

func (p *report) finished(r *result) {
	for _, name := range r.skipped() {
		reason, _, _ := strings.Cut(r.output(func(test string) bool { return test == name }), "--- SKIP")
		p.printf("SKIP  %s %s: %s\n", r.job.dir, name, strings.TrimSpace(reason))
	}
	if len(r.problems) > 0 {
		p.printf("%s%s\n", failureOutput(r), headline(r))
	} else {
		p.printf("ok    %s (%s)\n", r.job.name, r.elapsed.Round(100*time.Millisecond))
	}
}

// failureOutput leaves out the output of the tests that passed, unless it has a crash.
func failureOutput(r *result) string {
	outcomes := r.outcomes()
	for _, e := range r.events {
		if crash.MatchString(e.Output) {
			delete(outcomes, e.Test)
		}
	}
	return r.output(func(test string) bool { return outcomes[test].Action != "pass" })
}

func headline(r *result) string {
	const most = 5
	problems := strings.Join(r.problems[:min(most, len(r.problems))], "; ")
	if len(r.problems) > most {
		problems += fmt.Sprintf("; and %d more", len(r.problems)-most)
	}
	return fmt.Sprintf("FAIL  %s: %s (%s)", r.job.name, problems, r.log)
}

// message matches the start of a test's message, a failed browser test, a crash, or an error of the CLI.
var message = regexp.MustCompile(`(?m)^\s*(--- FAIL: |\S+\.go:\d+: |FAIL: |FAIL  |panic: |fatal error: |error: ).{0,300}`)

// keyMessages returns the first and the last messages of a failed job. The cause is often among the first,
// because a test's clean-up prints the logs of its servers.
func keyMessages(output string) []string {
	const first, last = 4, 8
	messages := message.FindAllString(output, -1)
	if len(messages) <= first+last {
		return messages
	}
	return slices.Delete(messages, first, len(messages)-last)
}

// summary is the outcome of a run.
type summary struct {
	passed, skipped, failed int
	// failures has a few lines for each failed job, and flaky has one for each job that passed when it was repeated.
	failures, flaky []string
	// times has a line for each test, slowest first.
	times []string
}

func summarize(results []*result) summary {
	var s summary
	var timed []event
	for _, r := range results {
		outcomes := r.outcomes()
		failed := 0
		s.skipped += len(r.skipped())
		for _, t := range r.job.tests {
			outcome := outcomes[t.name]
			switch outcome.Action {
			case "pass":
				s.passed++
			case "fail", "":
				failed++
			}
			if t.endToEnd() {
				outcome.Elapsed = r.elapsed.Seconds() // a test's own time excludes its parallel subtests
			}
			outcome.Test = t.dir + " " + t.name
			timed = append(timed, outcome)
		}
		if r.flaky() {
			s.flaky = append(s.flaky, fmt.Sprintf("FLAKY %s: failed (%s), then passed alone (%s)", r.job.name, r.log, r.repetition.log))
		} else if len(r.problems) > 0 {
			s.failed += max(failed, 1)
			s.failures = append(s.failures, keyMessages(failureOutput(r))...)
			s.failures = append(s.failures, headline(r))
		}
	}
	slices.SortStableFunc(timed, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	for _, e := range timed {
		s.times = append(s.times, fmt.Sprintf("%7.1f s  %s", e.Elapsed, e.Test))
	}
	return s
}

// save writes the lists that .ci/run prints at its end.
func (s summary) save(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	write := func(name string, lines []string) error {
		return os.WriteFile(filepath.Join(dir, name), []byte(joinLines(lines)), 0o644)
	}
	return errors.Join(write("flaky.txt", s.flaky), write("times.txt", s.times))
}

func joinLines(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	return strings.Join(lines, "\n") + "\n"
}
