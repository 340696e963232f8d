package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/testrun/features"
)

// These make targets prepare what checks need.
const (
	testImages    = "test-images"
	e2eTools      = "e2e-tools"
	e2eBinaries   = "e2e-binaries"
	releaseBinary = "release-binary"
	packager      = "packager"
)

// setups is in the order of execution.
var setups = []string{testImages, e2eTools, e2eBinaries, releaseBinary, packager}

// target is a check that is a make target instead of a Go test.
type target struct {
	name string
	// share is the part of the machine that it uses.
	share    float64
	features []string
	// specs matches browser tests, whose features the target also has.
	specs string
	// inputs are the paths whose change makes it a changed test; see matchesInput.
	inputs []string
	setups []string
	// core means that .ci/run always runs it.
	core bool
	// programs has alternatives, of which one must be installed.
	programs []string
	root     bool
}

const uiDir = "coordinator/web/ui"

var browsers = []string{os.Getenv("CHROMIUM"), "chromium", "chromium-browser", "google-chrome"}

// The two browser targets write to one directory. Their shares keep them from running concurrently.
var targets = []target{
	{name: "ui-check", share: 0.5, inputs: []string{"coordinator/web", "proto", ".ci/checks/ui-check"}, core: true, programs: []string{"npm"}},
	{
		name: "ui-test-pages", share: 0.75, specs: uiDir + "/tests/pages/*", programs: browsers, setups: []string{e2eTools, e2eBinaries},
		inputs: []string{uiDir + "/src", uiDir + "/tests/pages", uiDir + "/tests/unit", uiDir + "/tests/support", uiDir + "/*"},
	},
	{
		name: "ui-test-services", share: 0.75, specs: uiDir + "/tests/services/*", programs: browsers, root: true,
		setups: []string{testImages, e2eTools, e2eBinaries}, inputs: []string{uiDir + "/tests/services", uiDir + "/tests/support"},
	},
	{
		name: "terraform", share: 0.5, features: []string{"aws"}, programs: []string{"micromamba", "terraform"},
		inputs: []string{"deploy/terraform", ".ci/checks/terraform"},
	},
	{name: "observability", share: 0.5, features: []string{"cluster"}, inputs: []string{"deploy/observability"}},
	{name: "cross-check", share: 0.5, features: []string{"base", "onboarding"}, inputs: []string{"go.mod", "cmd/slipway/commands_other.go"}},
	{
		name: "demo-chaos", share: 0.5, features: []string{"cluster", "onboarding"}, setups: []string{testImages, e2eBinaries},
		inputs: []string{"cmd/slipway/onboarding/demo"},
	},
}

// targetSuite has the limit for a target that hangs.
var targetSuite = suite{name: "make", timeout: 25 * time.Minute}

// catalog returns every check that CI can select, including those of the core.
func catalog(tests []test) []*job {
	underRace := wholeSuite("integration")
	underRace.race = true
	raceJobs := slices.DeleteFunc(plan(tests, underRace), func(j *job) bool { return !j.race })
	jobs := slices.Concat(plan(tests, wholeSuite("e2e")), plan(tests, wholeSuite("integration")), raceJobs)
	for _, j := range jobs {
		describe(j)
	}
	for _, t := range targets {
		jobs = append(jobs, t.job())
	}
	return jobs
}

// describe adds the inputs, features and set-up of a job of Go tests.
func describe(j *job) {
	j.name = j.check
	first := j.tests[0]
	if !first.endToEnd() {
		j.inputs = []string{j.dir + "/*", j.dir + "/testdata"}
		j.features = []string{features.Of(j.dir)}
		for _, t := range j.tests {
			j.features = append(j.features, features.Of(t.file))
			if slices.Contains(t.suites, "integration") {
				j.setups = []string{testImages}
			}
		}
		return
	}
	j.inputs = append([]string{first.file}, first.data...)
	j.features = []string{features.OfTest(first.file, first.name)}
	j.core = slices.Contains(first.suites, "core")
	j.setups = []string{testImages, e2eTools, e2eBinaries}
	if slices.Contains(first.suites, "compat") {
		j.setups = append(j.setups, releaseBinary)
	}
	if j.dir == "cmd/slipway/e2e/installs" {
		j.setups = append(j.setups, packager)
	}
}

func (t target) job() *job {
	j := &job{
		name:     "make/" + t.name,
		check:    "make/" + t.name,
		suite:    targetSuite,
		tests:    []test{{name: t.name}},
		target:   t.name,
		share:    t.share,
		features: slices.Clone(t.features),
		inputs:   t.inputs,
		setups:   t.setups,
		core:     t.core,
		obstacle: t.obstacle(),
	}
	specs, _ := filepath.Glob(t.specs) // the patterns are valid
	for _, spec := range specs {
		j.features = append(j.features, features.Of(spec))
	}
	return j
}

// obstacle returns why this machine cannot run the target, or nothing.
func (t target) obstacle() string {
	if t.root && os.Geteuid() != 0 {
		return "needs root"
	}
	names := slices.DeleteFunc(slices.Clone(t.programs), func(name string) bool { return name == "" })
	if len(names) == 0 || slices.ContainsFunc(names, isInstalled) {
		return ""
	}
	return "needs " + strings.Join(names, " or ")
}

func isInstalled(program string) bool {
	_, err := exec.LookPath(program)
	return err == nil
}
