// Command testrun runs the tests that need more than go test: a network namespace, a Docker engine, or shards.
// It runs one suite, or the checks that the current changes affect, from the root of the module.
// docs/develop/testing.md describes the suites, and the marks that assign tests to them.
//
//	testrun [FLAGS] SUITE [FLAGS OF THE TEST BINARIES]
//	testrun [FLAGS] affected
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// errFailed means that the summary line has reported failed tests.
var errFailed = errors.New("tests failed")

// resultsDir has a directory of logs and lists for each suite.
const resultsDir = "bin/test-results"

const maxWorkers = 8

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := execute(ctx, os.Args[1:], os.Stdout)
	stop()
	if err == nil {
		return
	}
	if !errors.Is(err, errFailed) {
		fmt.Fprintln(os.Stderr, "testrun:", err)
	}
	os.Exit(1)
}

// options are the parsed arguments.
type options struct {
	selection
	affectedOptions
	workers     int
	verbose     bool
	compileOnly bool
	shard       shard
	testArgs    []string
}

func parseArgs(args []string) (options, error) {
	var o options
	flags := flag.NewFlagSet("testrun", flag.ExitOnError)
	names := flags.String("run", "", "run only the tests whose names match this regular expression")
	packages := flags.String("pkg", "", "run only the tests of these packages, such as \"./agent/... ./client\"")
	flags.BoolVar(&o.race, "race", false, "add the unit tests, and use the race detector")
	flags.IntVar(&o.workers, "jobs", min(runtime.NumCPU()+2, maxWorkers), "number of concurrent test processes")
	flags.BoolVar(&o.verbose, "v", false, "print the tests' output while they run")
	flags.BoolVar(&o.compileOnly, "compile", false, "compile the tests without running them")
	flags.Func("shard", "run only part I/N of the suite", o.shard.parse)
	flags.DurationVar(&o.within, "within", 0, "affected: start no check after this time (default: no deadline)")
	flags.StringVar(&o.since, "since", "", "affected: the commit after which the changes begin")
	flags.BoolVar(&o.fill, "fill", false, "affected: continue with the other checks, starting with the commit's shard")
	flags.BoolVar(&o.skipCore, "skip-core", false, "affected: leave out the checks of the core, which have already run")
	flags.BoolVar(&o.planOnly, "plan", false, "affected: list the checks without running them")
	err := flags.Parse(args)
	if err != nil {
		return o, err
	}
	if o.workers < 1 {
		return o, errors.New("-jobs must be at least 1")
	}
	o.suite = affectedSuite
	if flags.Arg(0) != affectedSuite.name {
		o.suite, err = findSuite(flags.Arg(0))
	}
	if err != nil {
		return o, err
	}
	o.testArgs = flags.Args()[1:]
	if len(o.testArgs) > 0 && !strings.HasPrefix(o.testArgs[0], "-") {
		return o, fmt.Errorf("unexpected argument %q: name one suite, and then only flags", o.testArgs[0])
	}
	o.packages = strings.Fields(*packages)
	o.names, err = regexp.Compile(*names)
	if err != nil {
		return o, err
	}
	return o, o.checkAffected()
}

// checkAffected refuses flags that would have no effect.
func (o options) checkAffected() error {
	if o.suite.name != affectedSuite.name {
		if o.affectedOptions != (affectedOptions{}) {
			return errors.New("-within, -since, -fill, -skip-core and -plan apply only to the run \"affected\"")
		}
		return nil
	}
	narrowed := o.names.String() != "" || len(o.packages) > 0 || len(o.testArgs) > 0 || o.shard.count > 0
	if narrowed || o.race || o.compileOnly {
		return errors.New("the run \"affected\" chooses its own tests: it takes no RUN, PKG, SHARD, ARGS, -race or -compile")
	}
	if o.within < 0 {
		return errors.New("-within must be positive")
	}
	return nil
}

func execute(ctx context.Context, args []string, out io.Writer) error {
	started := time.Now()
	o, err := parseArgs(args)
	if err != nil {
		return err
	}
	tests, err := discover(".")
	if err != nil {
		return err
	}
	seed, err := chooseSeed(ctx)
	if err != nil {
		return err
	}
	r, err := newRunner(ctx, o, seed, out)
	if err != nil {
		return err
	}
	if o.suite.name == affectedSuite.name {
		return runAffected(ctx, r, o.affectedOptions, catalog(tests), started)
	}
	return runSuite(ctx, r, o, tests, started)
}

func runSuite(ctx context.Context, r *runner, o options, tests []test, started time.Time) error {
	for _, pattern := range o.packages {
		if !slices.ContainsFunc(tests, func(t test) bool { return matchesDir(pattern, t.dir) }) {
			return fmt.Errorf("%s has no tests", pattern)
		}
	}
	jobs := plan(tests, o.selection)
	if len(jobs) == 0 {
		return noTests(tests, o.selection)
	}
	if len(jobs) < o.shard.count {
		return fmt.Errorf("cannot split %d test processes into %d shards", len(jobs), o.shard.count)
	}
	jobs = o.shard.of(jobs)

	out := r.report.out
	fmt.Fprintf(out, "%s: compiling the tests\n", o.suite.name)
	err := compile(ctx, r.root, jobs, out)
	if err != nil || o.compileOnly {
		return err
	}
	compiling := time.Since(started)
	if err := os.RemoveAll(r.logDir); err != nil {
		return err
	}
	results, err := r.runAll(ctx, jobs)
	if err != nil {
		return err
	}

	s := summarize(results)
	if err := s.save(r.logDir); err != nil {
		return err
	}
	fmt.Fprint(out, joinLines(s.failures), joinLines(s.flaky))
	fmt.Fprintf(out, "%s: %d passed, %d failed, %d flaky, %d skipped in %s (%s to compile), SEED=%d\n", o.suite.name,
		s.passed, s.failed, len(s.flaky), s.skipped, time.Since(started).Round(time.Second), compiling.Round(time.Second), r.seed)
	if s.failed > 0 {
		return errFailed
	}
	return nil
}

// noTests explains an empty selection.
func noTests(tests []test, s selection) error {
	for _, t := range tests {
		if s.names.MatchString(t.name) && s.includesDir(t.dir) {
			return fmt.Errorf("no test of the suite %s matches; %s is in the suite %s", s.suite.name, t.name, t.suites[0])
		}
	}
	return errors.New("no test matches")
}

func newRunner(ctx context.Context, o options, seed uint64, out io.Writer) (*runner, error) {
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	test2json, err := exec.CommandContext(ctx, "go", "tool", "-n", "test2json").Output()
	if err != nil {
		return nil, fmt.Errorf("cannot find go tool test2json: %w", err)
	}
	// Memory limits must hold with the garbage collector's defaults.
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "GOGC=") || strings.HasPrefix(variable, "GOMEMLIMIT=")
	})
	// By default, a binary with the race detector sleeps for a second before it exits.
	env = append(env, "GORACE=atexit_sleep_ms=0", fmt.Sprint("SLIPWAY_SEED=", seed), fmt.Sprint("RAPID_SEED=", seed))
	env = append(env, "SLIPWAY_INTEGRATION=1") // see testkit.Integration
	r := &runner{
		root:       root,
		logDir:     filepath.Join(resultsDir, o.suite.name),
		workers:    o.workers,
		seed:       seed,
		env:        env,
		args:       o.testArgs,
		allowSkips: os.Getenv("SLIPWAY_NO_SKIP") != "1",
		test2json:  strings.TrimSpace(string(test2json)),
		stream:     io.Discard,
		report:     &report{out: out},
		mayStart:   func() bool { return true },
	}
	if o.shard.count > 0 {
		r.logDir += fmt.Sprint("-", o.shard.index)
	}
	if o.verbose {
		r.stream = out
	}
	return r, nil
}

// chooseSeed returns SLIPWAY_SEED, or a number from the tree of the current commit. Outside of a clone, it is 1.
func chooseSeed(ctx context.Context) (uint64, error) {
	given := os.Getenv("SLIPWAY_SEED")
	if given != "" {
		seed, err := strconv.ParseUint(given, 10, 64)
		if err != nil || seed == 0 {
			return 0, fmt.Errorf("the seed %q is not a positive integer", given)
		}
		return seed, nil
	}
	tree, err := exec.CommandContext(ctx, "git", "rev-parse", "HEAD^{tree}").Output()
	if err != nil {
		return 1, nil
	}
	seed, err := strconv.ParseUint(string(tree[:6]), 16, 64)
	return seed + 1, err
}
