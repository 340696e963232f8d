package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func writeModule(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	files["go.mod"] = "module example.com/m\n\ngo 1.24\n"
	files[".ci/test-host"] = "#!/bin/sh\nSLIPWAY_TEST_HOST= exec \"$@\"\n"
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestEverySuiteHasTestsAndATarget(t *testing.T) {
	const root = "../.."
	tests, err := discover(root)
	if err != nil {
		t.Fatal(err)
	}
	makefile, err := os.ReadFile(root + "/Makefile")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range suites {
		if !slices.ContainsFunc(tests, func(t test) bool { return slices.Contains(t.suites, s.name) }) {
			t.Errorf("the suite %s has no tests", s.name)
		}
		if s.name != "unit" && !strings.Contains(string(makefile), "\n"+s.name+":") {
			t.Errorf("the suite %s has no make target", s.name)
		}
	}
}

func TestMarks(t *testing.T) {
	const function = "func TestA(t *testing.T) {}\n"
	for _, c := range []struct{ name, header, body, want string }{
		{"no mark", "", function, "[unit]"},
		{"platform tag", "//go:build linux\n\n", function, "[unit]"},
		{"end-to-end tag", "//go:build e2e && linux\n\n", function, "[e2e]"},
		{"mark of the file", "//go:build e2e\n\n//test:suite load\n\n", function, "[load]"},
		{"integration test", "", "func TestA(t *testing.T) {\ntestkit.Integration(t)\n}\n", "[integration]"},
		{"late call", "", "func TestA(t *testing.T) {\nt.Log()\ntestkit.Integration(t)\n}\n", "a_test.go:5:1: testkit.Integration must be"},
		{"mark that go test ignores", "", "//test:suite integration\n" + function, "go test would run TestA"},
		{"mark of the test wins", "//go:build e2e\n\n//test:suite load\n\n", "//test:suite e2e, chaos // why\n" + function, "[e2e chaos]"},
		{"space after the slashes", "//go:build e2e\n\n", "// test:suite load\n" + function, "[load]"},
		{"prose", "", "// test: a sentence\n" + function, "[unit]"},
		{"example", "", "func Example() {\n// Output: 1\n}\nfunc Example_notRun() {}\nfunc Testify() {}\n", "[unit]"},
		{"other tag", "//go:build nightly\n\n", function, "a_test.go:5:1: TestA belongs to no tier"},
		{"excluded platform", "//go:build !linux\n\n", function, "TestA belongs to no tier"},
		{"unknown suite", "", "//test:suite nightly\n" + function, `a_test.go:3:1: unknown suite "nightly"`},
		{"unknown mark", "", "//test:onec\n" + function, "invalid mark"},
		{"core mark on a unit test", "", "//test:core\n" + function, "is no integration test"},
		{"detached mark", "", "//test:once\n\n" + function, "a_test.go:3:1: this mark has no effect"},
	} {
		t.Run(c.name, func(t *testing.T) {
			tests, err := discover(writeModule(t, map[string]string{"a/a_test.go": c.header + "package a\n\n" + c.body}))
			got := fmt.Sprint(err)
			if err == nil && len(tests) == 1 {
				got = fmt.Sprint(tests[0].suites)
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("got %s (%+v), want %s", got, tests, c.want)
			}
		})
	}
}

// TestVerdicts runs real test binaries. Each of their tests would pass at the second attempt, except for TestBroken.
func TestVerdicts(t *testing.T) {
	testkit.Integration(t)
	source, err := os.ReadFile("testdata/faults_test.go")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(writeModule(t, map[string]string{
		"one/a/a_test.go": "//go:build e2e\n\n" + string(source),
		"two/a/a_test.go": string(source),
	}))
	t.Setenv("SLIPWAY_NO_SKIP", "1")
	t.Setenv("SLIPWAY_SEED", "7")
	t.Setenv("GOGC", "400")
	for _, c := range []struct {
		name, args, run string
		passes          bool
		repeated        int
		output          string
	}{
		{"pass", "unit", "Environment", true, 0, `unit: 1 passed, 0 failed, 0 flaky, 0 skipped in .*SEED=7\n$`},
		{"two flaky tests", "e2e", "Flaky[12]", true, 2, `FLAKY .*/TestFlaky1.log.*/TestFlaky1.repeat.log`},
		{"three flaky tests", "e2e", "Flaky", false, 0, "3 failed"},
		{"flaky beside broken", "e2e", "Broken|Flaky1", false, 2, "1 failed, 1 flaky"},
		{"unit test", "unit", "Flaky1", false, 0, "TestFlaky1 failed"},
		{"lost data", "e2e", "Durable", false, 0, "TestDurable failed"},
		{"panic", "e2e", "TestPanic", false, 0, "panic: planted"},
		{"panic of a server", "e2e", "ServerPanic", false, 0, "panic: planted"},
		{"race in a passing test", "e2e", "ChildRace", false, 0, "data race"},
		{"killed", "e2e", "Killed", false, 0, "TestKilled did not finish"},
		{"early exit with 0", "unit", "Exits|Environment", false, 0, "TestEnvironment did not finish"},
		{"failure in TestMain", "e2e", "Leaks", false, 0, "exited with 1"},
		{"skip", "e2e", "Skips", false, 0, "SLIPWAY_NO_SKIP=1 forbids"},
		{"skip at the second attempt", "e2e", "Subtest", false, 1, "1 failed, 0 flaky"},
		{"search for flaky tests", "e2e -test.count=2", "Flaky1", false, 0, "1 failed"},
		{"two suites", "unit e2e", "Environment", false, 0, "unexpected argument"},
		{"unknown package", "-pkg ./three unit", "Environment", false, 0, "three has no tests"},
		{"empty selection", "load", "Skips", false, 0, "TestSkips is in the suite e2e"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("ATTEMPTS", t.TempDir())
			var out strings.Builder
			err := execute(t.Context(), strings.Fields("-run "+c.run+" "+c.args), &out)
			if err != nil {
				fmt.Fprintln(&out, err)
			}
			repeated := strings.Count(out.String(), "repeating ")
			if (err == nil) != c.passes || repeated != c.repeated || !regexp.MustCompile(c.output).MatchString(out.String()) {
				t.Errorf("want passes=%t, %d repeated and %q, got:\n%s", c.passes, c.repeated, c.output, &out)
			}
		})
	}
}
