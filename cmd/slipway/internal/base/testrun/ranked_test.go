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
)

func TestCatalog(t *testing.T) {
	t.Chdir("../../../../..")
	tests, err := discover(".")
	if err != nil {
		t.Fatal(err)
	}
	jobs := catalog(tests)

	t.Run("has every test of CI", func(t *testing.T) {
		ranked := map[string]bool{}
		for _, j := range jobs {
			kind, _, _ := strings.Cut(j.check, "/")
			for _, test := range j.tests {
				ranked[kind+test.dir+test.name] = true
			}
		}
		for _, test := range tests {
			in := func(suite string) bool { return slices.Contains(test.suites, suite) }
			underRace := !test.noRace && (in("unit") || in("integration"))
			for kind, wanted := range map[string]bool{"e2e": in("e2e") || in("core"), "integration": in("integration"), "race": underRace} {
				if ranked[kind+test.dir+test.name] != wanted {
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
		for _, name := range costNames(tests) {
			target, isTarget := strings.CutPrefix(name, makePrefix)
			if isTarget && !strings.Contains(string(makefile), "\n"+target+":") {
				t.Errorf("the Makefile has no target %s", target)
			}
		}
	})
	t.Run("keeps the core small", func(t *testing.T) {
		const limit = 30
		if core := plan(tests, wholeSuite("core")); len(core) > limit {
			t.Errorf("the core has %d tests, and no deadline cuts it: keep at most %d", len(core), limit)
		}
	})
}

// Each test of the module leaves a file with its name in $RAN, and fails if $FAIL names it. So does each make target.
const (
	rankedTestFile = `//go:build e2e

package e2e

import "testing"

%s
func %s(t *testing.T) { run(t) }
`
	rankedHelper = `//go:build e2e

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
	rankedMakefile = "Makefile: ;\n%:\n\t@touch $(RAN)/$@\n\t@test $@ != '$(FAIL)' || { echo planted; exit 1; }\n"
)

// writeRankedModule has three tests and a target that take minutes by the table, and other checks that take days.
func writeRankedModule(t *testing.T) {
	t.Helper()
	const dir = "cmd/slipway/e2e/"
	costs := costTable{"make/demo-chaos": 100, "e2e/" + dir + "TestSlow": 1e6, plainBuild.row(): 0.1}
	for _, s := range setups {
		costs[s.name()] = 1
	}
	for _, target := range targets {
		if target.name != "demo-chaos" {
			costs[makePrefix+target.name] = 1e6
		}
	}
	t.Chdir(writeModule(t, map[string]string{
		dir + "helper_test.go":            rankedHelper,
		dir + "data_backup_test.go":       fmt.Sprintf(rankedTestFile, "", "TestData"),
		dir + "delivery_pipeline_test.go": fmt.Sprintf(rankedTestFile, "", "TestDelivery"),
		dir + "core_test.go":              fmt.Sprintf(rankedTestFile, "//test:suite e2e core", "TestCore"),
		dir + "slow_test.go":              fmt.Sprintf(rankedTestFile, "", "TestSlow"),
		"Makefile":                        rankedMakefile,
		".gitignore":                      "/bin/\n",
		costsFile:                         costs.String(),
	}))
	shell(t, "git init -q -b main; commit 01; mkdir -p coordinator/pipeline; echo >"+deliveryFile)
}

//test:suite integration
func TestRankedRun(t *testing.T) {
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	if os.Getenv("GOCACHE") == "" {
		t.Setenv("GOCACHE", cache+"/go-build")
	}
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	writeRankedModule(t)
	const setUp = "e2e-binaries e2e-tools test-images"
	for _, c := range []struct {
		name, args, fail string
		passes           bool
		ran              string
		output           string
	}{
		{
			name: "deadline", args: "-within 1h", passes: true, ran: "TestCore TestData TestDelivery demo-chaos " + setUp,
			output: `changed feature 1, rotation 3\)\n.*\nranked: 4 passed, 0 failed, 0 flaky, 0 skipped, and \d+ checks deferred`,
		},
		{name: "after the core", args: "-within 1h -skip-core", passes: true, ran: "TestData TestDelivery demo-chaos " + setUp, output: "3 passed"},
		{name: "fault in a test", args: "-within 1h", fail: "TestData", output: `(?s)planted.*FAIL  e2e/\S+/TestData.*3 passed, 1 failed`},
		{name: "fault in a target", args: "-within 1h", fail: "demo-chaos", output: `(?s)planted.*FAIL  make/demo-chaos.*3 passed, 1 failed`},
		{name: "fault in the set-up", args: "-within 1h", fail: "e2e-tools", ran: "e2e-tools test-images", output: "make e2e-tools: exit status 2"},
		{name: "no time", args: "-within 1s", passes: true, ran: "nothing", output: `0 passed, 0 failed, 0 flaky, 0 skipped, and 1\d checks deferred`},
		{name: "plan", args: "-within 1h -plan", passes: true, ran: "nothing", output: `\nrun    e2e/\S+/TestDelivery \(changed feature, 1m0s\)\n`},
		{name: "narrowed", args: "-run Data", ran: "nothing", output: "chooses its own tests"},
	} {
		t.Run(c.name, func(t *testing.T) {
			ran, output, err := executeRanked(t, c.args, c.fail)
			if c.ran != "" && ran != c.ran {
				t.Errorf("ran %s, want %s", ran, c.ran)
			}
			if (err == nil) != c.passes || !regexp.MustCompile(c.output).MatchString(output) {
				t.Errorf("want passes=%t and %q, got:\n%s", c.passes, c.output, output)
			}
		})
	}

	t.Run("deferred checks are listed", func(t *testing.T) {
		_, output, err := executeRanked(t, "-within 1h", "")
		if err != nil {
			t.Fatal(output)
		}
		deferred, err := os.ReadFile(resultsDir + "/ranked/deferred.txt")
		if err != nil || !strings.Contains(string(deferred), "/TestSlow (rotation, no time)\n") || strings.Contains(string(deferred), "TestData") {
			t.Errorf("deferred: %s%v", deferred, err)
		}
	})
	t.Run("no deadline defers nothing", func(t *testing.T) {
		replaceTargets(t, target{name: "slow"})
		ran, output, err := executeRanked(t, "", "")
		if err != nil || !strings.Contains(ran, "TestSlow") || !strings.Contains(output, "5 passed, 0 failed, 0 flaky, 0 skipped, and 0 checks") {
			t.Errorf("ran %s:\n%s", ran, output)
		}
	})
	t.Run("no deadline and a missing program", func(t *testing.T) {
		replaceTargets(t, target{name: "exotic", programs: []string{"not-installed"}})
		_, output, err := executeRanked(t, "", "")
		if err == nil || !strings.Contains(output, "make/exotic (rotation, needs not-installed)") {
			t.Errorf("the run must fail and name the program:\n%s", output)
		}
	})
}

func replaceTargets(t *testing.T, only target) {
	original := targets
	targets = []target{only}
	t.Cleanup(func() { targets = original })
}

// executeRanked returns the tests and targets that really ran.
func executeRanked(t *testing.T, args, fail string) (ran, output string, err error) {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("RAN", dir)
	t.Setenv("FAIL", fail)
	t.Setenv("MAKEFLAGS", "")
	var out strings.Builder
	err = execute(t.Context(), strings.Fields(args+" ranked"), &out)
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
func TestJobIsAdmittedWhenItStarts(t *testing.T) {
	t.Chdir(writeModule(t, map[string]string{"Makefile": rankedMakefile}))
	ran := t.TempDir()
	finished := 0
	r := &runner{
		logDir:  "logs",
		workers: 1,
		env:     append(os.Environ(), "RAN="+ran, "MAKEFLAGS="),
		stream:  io.Discard,
		report:  &report{out: io.Discard},
		admit:   func(j *job) bool { return finished == 0 || j.target == "short" },
		observe: func(*result) { finished++ },
	}
	results, err := r.runAll(t.Context(), []*job{target{name: "first"}.job(), target{name: "long"}.job(), target{name: "short"}.job()})
	if got := names(ranJobs(results)); err != nil || got != "make/first make/short" {
		t.Errorf("ran %s: %v", got, err)
	}
	if _, err := os.Stat(ran + "/long"); err == nil {
		t.Error("a job ran without being admitted")
	}
}
