package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// rankedSuite names the run whose checks the ranking chooses. No test can be marked with it.
var rankedSuite = suite{name: "ranked", tier: tierCI}

// minSlowdown limits the credit for a fast machine, because many tests wait for timers.
const minSlowdown = 0.8

// rankedOptions are the flags of a ranked run.
type rankedOptions struct {
	// within is the time for the whole run. Zero means no deadline.
	within        time.Duration
	since         string
	rotationShare float64
	skipCore      bool
	planOnly      bool
}

// rankedRun runs the most valuable checks that fit before a deadline. The deadline only decides what starts.
// A check that has started runs until it ends, or fails at its own time limit.
type rankedRun struct {
	*runner
	rankedOptions
	out      io.Writer
	started  time.Time
	estimate estimator
	ranking  ranking
	pending  map[*job]bool
	// earlier has the measurements of the suites that ran before, and measured has this run's.
	earlier  costTable
	measured costTable
	results  []*result
}

func runRanked(ctx context.Context, base *runner, o options, jobs []*job, started time.Time) error {
	r := &rankedRun{runner: base, rankedOptions: o.rankedOptions, out: base.report.out, started: started, measured: costTable{}}
	if !r.planOnly {
		if err := os.RemoveAll(r.logDir); err != nil {
			return err
		}
	}
	if err := r.load(ctx, jobs); err != nil {
		return err
	}
	if r.planOnly {
		r.printPlan()
		return nil
	}
	r.admit = func(j *job) bool { return r.estimate.canFinish(j, r.secondsLeft()) }
	r.observe = r.record
	// Each round plans again, because estimates that were too high leave time for more.
	for b := r.next(); len(b.jobs) > 0; b = r.next() {
		if err := r.round(ctx, b); err != nil {
			return err
		}
	}
	return r.finish()
}

// load reads the costs and the changes, and ranks the jobs.
func (r *rankedRun) load(ctx context.Context, jobs []*job) error {
	costs, err := readCosts(costsFile)
	if err != nil {
		return err
	}
	r.earlier, err = measuredCosts()
	if err != nil {
		return err
	}
	c, err := findChanges(ctx, r.since)
	if err != nil {
		return err
	}
	r.estimate = estimator{costs: costs, workers: r.workers, done: map[string]bool{}}
	r.updateSpeed()
	jobs = filter(jobs, func(j *job) bool { return !r.skipCore || !j.core })
	if err := r.findNeeds(ctx, jobs); err != nil {
		return err
	}
	r.pending = map[*job]bool{}
	for _, j := range jobs {
		r.pending[j] = true
	}
	r.ranking = rank(jobs, c, r.estimate)
	r.printChanges(c)
	return nil
}

func (r *rankedRun) findNeeds(ctx context.Context, jobs []*job) error {
	ranBefore, err := firstRuns()
	if err != nil {
		return err
	}
	for _, j := range jobs {
		for _, s := range j.setups {
			n := need{name: s.name(), row: s.name(), units: 1}
			if _, ran := ranBefore[s.name()]; ran && s.cached {
				n.units = 0
			}
			j.needs = append(j.needs, n)
		}
	}
	for _, group := range compileGroups(jobs) {
		if err := addCompilation(ctx, r.root, group); err != nil {
			return err
		}
	}
	return nil
}

// compileGroups separates the Go tests by their kind, so that each gets the binary that its own suite uses.
func compileGroups(jobs []*job) [][]*job {
	var groups [][]*job
	for _, kind := range []string{"e2e/", "integration/", "race/"} {
		group := filter(jobs, func(j *job) bool { return strings.HasPrefix(j.check, kind) })
		if len(group) > 0 {
			groups = append(groups, group)
		}
	}
	return groups
}

func (r *rankedRun) secondsLeft() float64 {
	if r.within == 0 {
		return math.Inf(1)
	}
	return (r.within - time.Since(r.started)).Seconds()
}

func (r *rankedRun) updateSpeed() {
	all := maps.Clone(r.earlier)
	maps.Copy(all, r.measured)
	r.estimate.slowdown = max(r.estimate.costs.slowdown(all), minSlowdown)
}

func (r *rankedRun) record(res *result) {
	delete(r.pending, res.job)
	if res.isRepresentative() {
		r.measured[res.job.check] = res.elapsed.Seconds()
		r.updateSpeed()
	}
}

// runnable returns the pending jobs that this machine can run.
func (r *rankedRun) runnable() map[*job]bool {
	jobs := maps.Clone(r.pending)
	maps.DeleteFunc(jobs, func(j *job, _ bool) bool { return j.obstacle != "" })
	return jobs
}

func (r *rankedRun) next() *batch {
	return choose(r.ranking, r.runnable(), r.estimate, r.secondsLeft(), r.rotationShare)
}

func (r *rankedRun) round(ctx context.Context, b *batch) error {
	fmt.Fprintf(r.out, "ranked: starting %s\n", r.describe(b))
	if err := r.setUp(ctx, b.jobs); err != nil {
		return err
	}
	if err := r.compile(ctx, b.jobs); err != nil {
		return err
	}
	// Jobs that need nothing more keep the workers busy if the batch ends early.
	spare := filter(r.ranking.ordered(r.runnable()), func(j *job) bool { return !b.planned[j] && r.estimate.isReady(j) })
	if err := r.compile(ctx, spare); err != nil {
		return err
	}
	results, err := r.runAll(ctx, append(b.startOrder(), spare...))
	r.results = append(r.results, results...)
	return err
}

func (r *rankedRun) setUp(ctx context.Context, jobs []*job) error {
	for _, s := range setups {
		needed := slices.ContainsFunc(jobs, func(j *job) bool { return slices.Contains(j.setups, s) })
		if !needed || r.estimate.done[s.name()] {
			continue
		}
		started := time.Now()
		cmd := exec.CommandContext(ctx, "make", s.target)
		cmd.Stdout = r.out
		cmd.Stderr = r.out
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("make %s: %w", s.target, err)
		}
		r.estimate.done[s.name()] = true
		fmt.Fprintf(r.out, "ranked: make %s took %s\n", s.target, time.Since(started).Round(time.Second))
	}
	return nil
}

func (r *rankedRun) compile(ctx context.Context, jobs []*job) error {
	for _, group := range compileGroups(jobs) {
		started := time.Now()
		if err := compile(ctx, r.root, group, r.out); err != nil {
			return err
		}
		row := group[0].variant().row()
		mebibytes := 0.0
		for _, j := range group {
			for _, n := range j.needs {
				if n.row == row && !r.estimate.done[n.name] {
					r.estimate.done[n.name] = true
					mebibytes += n.units
				}
			}
		}
		// In a smaller sample, the links that were already current would dominate.
		const minSample = 15
		if mebibytes >= minSample {
			r.measured[row] = time.Since(started).Seconds() / mebibytes
			fmt.Fprintf(r.out, "ranked: compiling %.0f MiB took %s\n", mebibytes, time.Since(started).Round(time.Second))
		}
	}
	return nil
}

func (r *rankedRun) finish() error {
	s := summarize(r.results)
	deferred := r.deferredLines(r.pending)
	err := errors.Join(
		s.save(r.logDir),
		os.WriteFile(filepath.Join(r.logDir, measuredFile), []byte(r.measured.String()), 0o644),
		os.WriteFile(filepath.Join(r.logDir, "deferred.txt"), []byte(joinLines(deferred)), 0o644),
	)
	if err != nil {
		return err
	}
	fmt.Fprint(r.out, joinLines(s.failures), joinLines(s.flaky))
	fmt.Fprintf(r.out, "ranked: ran %s\n", r.countByReason(ranJobs(r.results)))
	if len(deferred) > 0 {
		fmt.Fprintf(r.out, "ranked: deferred %s; see %s/deferred.txt\n", r.countByReason(r.ranking.ordered(r.pending)), r.logDir)
	}
	fmt.Fprintf(r.out, "ranked: %d passed, %d failed, %d flaky, %d skipped, and %d checks deferred in %s, SEED=%d\n",
		s.passed, s.failed, len(s.flaky), s.skipped, len(deferred), time.Since(r.started).Round(time.Second), r.seed)
	if s.failed > 0 {
		return errFailed
	}
	if r.within == 0 && len(deferred) > 0 {
		return fmt.Errorf("a run without a deadline must run every check:\n%s", strings.Join(deferred, "\n"))
	}
	return nil
}

func ranJobs(results []*result) []*job {
	var jobs []*job
	for _, res := range results {
		jobs = append(jobs, res.job)
	}
	return jobs
}
