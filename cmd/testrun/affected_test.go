package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func TestCatalog(t *testing.T) {
	t.Chdir("../..")
	tests, err := discover(".")
	if err != nil {
		t.Fatal(err)
	}
	jobs := catalog(tests)

	t.Run("has every test of CI", func(t *testing.T) {
		listed := map[string]bool{}
		for _, j := range jobs {
			kind, _, _ := strings.Cut(j.check, "/")
			for _, test := range j.tests {
				listed[kind+test.dir+test.name] = true
			}
		}
		for _, test := range tests {
			in := func(suite string) bool { return slices.Contains(test.suites, suite) }
			underRace := !test.noRace && (in("unit") || in("integration"))
			for kind, wanted := range map[string]bool{"e2e": test.endToEnd() && (in("e2e") || in("core")), "integration": in("integration"), "race": underRace} {
				if listed[kind+test.dir+test.name] != wanted {
					t.Errorf("%s: %s must be in the catalog as %s: %t", test.file, test.name, kind, wanted)
				}
			}
		}
	})
	t.Run("names existing paths and features", func(t *testing.T) {
		for _, j := range jobs {
			if slices.Contains(j.features, "") {
				t.Errorf("%s has a file without a feature", j.check)
			}
		}
		for _, target := range targets {
			for _, pattern := range slices.Concat(target.inputs, strings.Fields(target.specs)) {
				if found, _ := filepath.Glob(pattern); len(found) == 0 {
					t.Errorf("%s: nothing matches %s", target.name, pattern)
				}
			}
		}
	})
	t.Run("names existing targets", func(t *testing.T) {
		makefile, err := os.ReadFile("Makefile")
		if err != nil {
			t.Fatal(err)
		}
		wanted := slices.Clone(setups)
		for _, target := range targets {
			wanted = append(wanted, target.name)
		}
		for _, target := range wanted {
			if !strings.Contains(string(makefile), "\n"+target+":") {
				t.Errorf("the Makefile has no target %s", target)
			}
		}
	})
	t.Run("has the proofs in the core", func(t *testing.T) {
		proofs := []string{"TestE2EImagesAsIfAlone", "TestE2ECacheModel", "TestWeekOfDelivery", "TestClusterLosesNoWrites", "TestAnHourOfFaults"}
		for _, name := range proofs {
			if !slices.ContainsFunc(tests, func(found test) bool { return found.name == name && wholeSuite("core").includes(found) }) {
				t.Errorf("CI does not always run %s", name)
			}
		}
	})
	t.Run("keeps the core small", func(t *testing.T) {
		const limit = 32
		if core := plan(tests, wholeSuite("core")); len(core) > limit {
			t.Errorf("the core has %d tests, and no deadline cuts it: keep at most %d", len(core), limit)
		}
	})
}

// Each test of the module leaves a file with its name in $RAN, and fails if $FAIL names it. So does each make target.
const (
	fakeTestFile = `//go:build e2e

package e2e

import "testing"

%s
func %s(t *testing.T) { run(t) }
`
	fakeHelper = `//go:build e2e

package e2e

import (
	"os"
	"testing"
)

func run(t *testing.T) {
	err := os.WriteFile(os.Getenv("RAN")+"/"+t.Name(), nil, 0o600)
	if err != nil || os.Getenv("FAIL") == t.Name() {
		t.Fatal("planted", err)
	}
}
`
	fakeMakefile = "Makefile: ;\n%:\n\t@touch $(RAN)/$@\n\t@test $@ != '$(FAIL)' || { echo planted; exit 1; }\n"
)

const deliveryFile = "coordinator/delivery/pipeline/loop.go"

// writeChangedModule has three tests, and an uncommitted change to the feature of one of them.
func writeChangedModule(t *testing.T) {
	t.Helper()
	const dir = "cmd/slipway/e2e/"
	t.Chdir(writeModule(t, map[string]string{
		dir + "helper_test.go":            fakeHelper,
		dir + "data_backup_test.go":       fmt.Sprintf(fakeTestFile, "", "TestData"),
		dir + "delivery_pipeline_test.go": fmt.Sprintf(fakeTestFile, "", "TestDelivery"),
		dir + "core_test.go":              fmt.Sprintf(fakeTestFile, "//test:suite e2e core", "TestCore"),
		"Makefile":                        fakeMakefile,
		".gitignore":                      "/bin/\n",
	}))
	shell(t, "git init -q -b main; commit 01; mkdir -p coordinator/delivery/pipeline; echo >"+deliveryFile)
}

func TestAffectedRun(t *testing.T) {
	testkit.Integration(t)
	writeChangedModule(t)
	replaceTargets(t, target{name: "demo-chaos"})
	const setUp = "e2e-binaries e2e-tools test-images"
	for _, c := range []struct {
		name, args, fail string
		passes           bool
		ran              string
		output           string
	}{
		{name: "changed feature", passes: true, ran: "TestDelivery " + setUp, output: `affected: 1 passed, 0 failed, .*; 0 checks left out`},
		{name: "with the shards", args: "-within 1h -fill", passes: true, ran: "TestCore TestData TestDelivery demo-chaos " + setUp, output: "4 passed"},
		{name: "after the core", args: "-fill -skip-core", passes: true, ran: "TestData TestDelivery demo-chaos " + setUp, output: "3 passed"},
		{name: "fault in a test", args: "-fill", fail: "TestData", output: `(?s)planted.*FAIL  e2e/\S+/TestData.*3 passed, 1 failed`},
		{name: "fault in a target", args: "-fill", fail: "demo-chaos", output: `(?s)planted.*FAIL  make/demo-chaos.*3 passed, 1 failed`},
		{name: "fault in the set-up", fail: "e2e-tools", ran: "e2e-tools test-images", output: "make e2e-tools: exit status 2"},
		{name: "no time", args: "-within 1ns -fill", passes: true, ran: "nothing", output: `0 passed, .*; 4 checks left out`},
		{name: "plan", args: "-plan", passes: true, ran: "nothing", output: `\ne2e/\S+/TestDelivery \(changed features\)\n$`},
		{name: "narrowed", args: "-run Data", ran: "nothing", output: "chooses its own tests"},
	} {
		t.Run(c.name, func(t *testing.T) {
			ran, output, err := executeAffected(t, c.args, c.fail)
			if c.ran != "" && ran != c.ran {
				t.Errorf("ran %s, want %s", ran, c.ran)
			}
			if (err == nil) != c.passes || !regexp.MustCompile(c.output).MatchString(output) {
				t.Errorf("want passes=%t and %q, got:\n%s", c.passes, c.output, output)
			}
		})
	}

	t.Run("checks that were left out are listed", func(t *testing.T) {
		_, output, err := executeAffected(t, "-within 1ns", "")
		if err != nil {
			t.Fatal(output)
		}
		list, err := os.ReadFile(resultsDir + "/affected/left-out.txt")
		if err != nil || string(list) != "e2e/cmd/slipway/e2e/TestDelivery (changed features, no time)\n" {
			t.Errorf("left out: %s%v", list, err)
		}
	})
	t.Run("no deadline and a missing program", func(t *testing.T) {
		replaceTargets(t, target{name: "exotic", programs: []string{"not-installed"}})
		_, output, err := executeAffected(t, "-fill", "")
		if err == nil || !strings.Contains(output, "needs not-installed)") {
			t.Errorf("the run must fail and name the program:\n%s", output)
		}
	})
}

func replaceTargets(t *testing.T, only target) {
	original := targets
	targets = []target{only}
	t.Cleanup(func() { targets = original })
}

// executeAffected returns the tests and targets that really ran.
func executeAffected(t *testing.T, args, fail string) (ran, output string, err error) {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("RAN", dir)
	t.Setenv("FAIL", fail)
	t.Setenv("MAKEFLAGS", "")
	var out strings.Builder
	err = execute(t.Context(), strings.Fields(args+" affected"), &out)
	if err != nil {
		fmt.Fprintln(&out, err)
	}
	files, _ := filepath.Glob(dir + "/*")
	if len(files) == 0 {
		return "nothing", out.String(), err
	}
	return strings.ReplaceAll(strings.Join(files, " "), dir+"/", ""), out.String(), err
}

// The deadline can pass while a job waits for a worker.
func TestNoJobStartsAfterTheDeadline(t *testing.T) {
	t.Chdir(writeModule(t, map[string]string{"Makefile": fakeMakefile}))
	ran := t.TempDir()
	r := &runner{
		logDir:  "logs",
		workers: 1,
		env:     append(os.Environ(), "RAN="+ran, "MAKEFLAGS="),
		stream:  io.Discard,
		report:  &report{out: io.Discard},
		mayStart: func() bool {
			_, err := os.Stat(ran + "/first")
			return err != nil
		},
	}
	results, err := r.runAll(t.Context(), []*job{target{name: "first"}.job(), target{name: "second"}.job()})
	if err != nil || len(results) != 1 {
		t.Errorf("%d jobs ran: %v", len(results), err)
	}
	if _, err := os.Stat(ran + "/second"); err == nil {
		t.Error("a job started after the deadline")
	}
}

func names(jobs []*job) string {
	var list []string
	for _, j := range jobs {
		list = append(list, j.check)
	}
	return strings.Join(list, " ")
}

func TestStages(t *testing.T) {
	jobs := []*job{
		{check: "race", race: true, inputs: []string{"coordinator/delivery/pipeline/*"}, features: []string{"delivery"}},
		{check: "data", inputs: []string{"data_test.go"}, features: []string{"data"}},
		{check: "delivery", features: []string{"delivery"}},
		{check: "other", features: []string{"aws"}},
	}
	for _, c := range []struct {
		name    string
		changes changes
		changed string
		rest    string
	}{
		{name: "no change", rest: "race data delivery other"},
		{name: "another commit", changes: changes{number: 2}, rest: "delivery other race data"},
		{name: "a document", changes: changes{committed: []string{"coordinator/delivery/pipeline/DESIGN.md"}}, rest: "race data delivery other"},
		{name: "a feature", changes: changes{committed: []string{deliveryFile}}, changed: "delivery race", rest: "data other"},
		{
			name:    "a changed test comes first",
			changes: changes{number: 2, committed: []string{deliveryFile, "data_test.go"}},
			changed: "data delivery race",
			rest:    "other",
		},
		{
			name:    "uncommitted work comes first",
			changes: changes{uncommitted: []string{deliveryFile}, committed: []string{"data_test.go"}},
			changed: "delivery data race",
			rest:    "other",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			found := map[bool][]*job{}
			for _, s := range stagesOf(jobs, c.changes) {
				found[s.changed] = append(found[s.changed], s.jobs...)
			}
			if names(found[true]) != c.changed || names(found[false]) != c.rest {
				t.Errorf("got %q and then %q, want %q and %q", names(found[true]), names(found[false]), c.changed, c.rest)
			}
		})
	}
}
