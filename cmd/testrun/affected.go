package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// affectedSuite names the run that selects its checks by the changed files. No test can be marked with it.
var affectedSuite = suite{name: "affected"}

// affectedOptions are the flags of that run.
type affectedOptions struct {
	// within is the time after which no check starts. Zero means no deadline.
	// A check that has started runs until it ends, or fails at its own time limit.
	within   time.Duration
	since    string
	skipCore bool
	fill     bool
	planOnly bool
}

// runAffected runs the checks of the changed features and then, with -fill, the other checks, until the deadline.
func runAffected(ctx context.Context, r *runner, o affectedOptions, jobs []*job, started time.Time) error {
	c, err := findChanges(ctx, o.since)
	if err != nil {
		return err
	}
	r.report.printf("affected: %s\n", c)
	jobs = filter(jobs, func(j *job) bool { return !o.skipCore || !j.core })
	stages := stagesOf(jobs, c)
	if !o.fill {
		stages = slices.DeleteFunc(stages, func(s stage) bool { return !s.changed })
	}
	if o.planOnly {
		for _, s := range stages {
			for _, j := range s.jobs {
				r.report.printf("%s (%s)\n", j.name, s.name)
			}
		}
		return nil
	}
	if err := os.RemoveAll(r.logDir); err != nil {
		return err
	}

	r.mayStart = func() bool { return o.within == 0 || time.Since(started) < o.within }
	var results []*result
	made := map[string]bool{}
	for _, s := range stages {
		finished, err := runStage(ctx, r, s, made)
		if err != nil {
			return err
		}
		results = append(results, finished...)
	}

	s := summarize(results)
	leftOut := listLeftOut(stages, results)
	list := filepath.Join(r.logDir, "left-out.txt")
	err = errors.Join(s.save(r.logDir), os.WriteFile(list, []byte(joinLines(leftOut)), 0o644))
	if err != nil {
		return err
	}
	r.report.printf("%s%s", joinLines(s.failures), joinLines(s.flaky))
	r.report.printf("affected: %d passed, %d failed, %d flaky, %d skipped in %s, SEED=%d; %d checks left out (%s)\n",
		s.passed, s.failed, len(s.flaky), s.skipped, time.Since(started).Round(time.Second), r.seed, len(leftOut), list)
	if s.failed > 0 {
		return errFailed
	}
	if o.within == 0 && len(leftOut) > 0 {
		return fmt.Errorf("a run without a deadline must run every check:\n%s", strings.Join(leftOut, "\n"))
	}
	return nil
}

// runStage prepares and runs the jobs that this machine can run. made has the set-up targets that are up to date.
func runStage(ctx context.Context, r *runner, s stage, made map[string]bool) ([]*result, error) {
	jobs := filter(s.jobs, func(j *job) bool { return j.obstacle == "" })
	if len(jobs) == 0 || !r.mayStart() {
		return nil, nil
	}
	r.report.printf("affected: %s: %d checks\n", s.name, len(jobs))
	for _, target := range setups {
		needed := slices.ContainsFunc(jobs, func(j *job) bool { return slices.Contains(j.setups, target) })
		if !needed || made[target] || !r.mayStart() {
			continue
		}
		cmd := exec.CommandContext(ctx, "make", target)
		cmd.Stdout = r.report.out
		cmd.Stderr = r.report.out
		if err := cmd.Run(); err != nil {
			return nil, fmt.Errorf("make %s: %w", target, err)
		}
		made[target] = true
	}
	// The deadline can pass between the two compilations.
	for _, endToEnd := range []bool{true, false} {
		group := filter(jobs, func(j *job) bool { return j.target == "" && j.tests[0].endToEnd() == endToEnd })
		if !r.mayStart() {
			return nil, nil
		}
		if err := compile(ctx, r.root, group, r.report.out); err != nil {
			return nil, err
		}
	}
	return r.runAll(ctx, jobs)
}

// listLeftOut returns a line of the form NAME (STAGE, CAUSE) for each job without a result.
func listLeftOut(stages []stage, results []*result) []string {
	var lines []string
	for _, s := range stages {
		for _, j := range s.jobs {
			if !slices.ContainsFunc(results, func(r *result) bool { return r.job == j }) {
				lines = append(lines, fmt.Sprintf("%s (%s, %s)", j.name, s.name, cmp.Or(j.obstacle, "no time")))
			}
		}
	}
	return lines
}
