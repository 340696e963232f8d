package main

import (
	"math"
	"path"
	"regexp"
	"slices"
	"strings"
)

// selection describes the tests of one run.
type selection struct {
	suite    suite
	names    *regexp.Regexp
	packages []string // directories, each with an optional "/..."; empty means all
	// race adds the unit tests, and uses the race detector for every test without //test:norace.
	race bool
}

// wholeSuite selects all tests of a suite that exists.
func wholeSuite(name string) selection {
	i := slices.IndexFunc(suites, func(s suite) bool { return s.name == name })
	return selection{suite: suites[i], names: regexp.MustCompile("")}
}

func (s selection) includes(t test) bool {
	forRace := s.race && !t.noRace && slices.Contains(t.suites, "unit")
	inSuite := forRace || slices.Contains(t.suites, s.suite.name)
	return inSuite && s.names.MatchString(t.name) && s.includesDir(t.dir)
}

func (s selection) includesDir(dir string) bool {
	return len(s.packages) == 0 || slices.ContainsFunc(s.packages, func(pattern string) bool { return matchesDir(pattern, dir) })
}

func matchesDir(pattern, dir string) bool {
	prefix, recursive := strings.CutSuffix(path.Clean(pattern), "...")
	if recursive {
		return strings.HasPrefix(dir+"/", prefix)
	}
	return dir == prefix
}

// job is one process: an end-to-end test, the other tests of a package, or a make target.
type job struct {
	name string
	// check is a name that is unique across the suites.
	check  string
	suite  suite
	dir    string
	race   bool
	tests  []test
	binary string // set by compile
	target string // replaces binary
	// share is the part of the machine that the job uses. Zero means one worker.
	share float64

	// The catalog sets the remaining fields for the run "affected".
	features []string
	inputs   []string
	setups   []string
	core     bool
	obstacle string // why this machine cannot run it
}

// slots returns the number of workers that the job occupies.
func (j *job) slots(workers int) int {
	return max(1, int(math.Ceil(j.share*float64(workers))))
}

// kind returns the first element of the names of the selection's checks.
func (s selection) kind(t test) string {
	if s.race && !t.noRace {
		return "race"
	}
	if s.suite.name == "core" && t.endToEnd() {
		return "e2e"
	}
	return s.suite.name
}

// plan groups the selected tests into jobs. Long jobs come first, so that no worker finishes much later than the others.
func plan(tests []test, s selection) []*job {
	var jobs []*job
	byName := map[string]*job{}
	for _, t := range tests {
		if !s.includes(t) {
			continue
		}
		name := t.dir
		if t.endToEnd() {
			name += "/" + t.name
		} else if s.race && t.noRace {
			name += "/norace"
		}
		j := byName[name]
		if j == nil {
			j = &job{name: name, check: s.kind(t) + "/" + name, suite: s.suite, dir: t.dir, race: s.race && !t.noRace}
			byName[name] = j
			jobs = append(jobs, j)
		}
		j.tests = append(j.tests, t)
	}
	var long, short []*job
	for _, j := range jobs {
		if slices.ContainsFunc(j.tests, func(t test) bool { return t.long }) {
			long = append(long, j)
		} else {
			short = append(short, j)
		}
	}
	return append(long, short...)
}

// pattern returns the value of -test.run that selects exactly the job's tests.
func (j *job) pattern() string {
	var names []string
	for _, t := range j.tests {
		names = append(names, t.name)
	}
	return "^(" + strings.Join(names, "|") + ")$"
}
