package results

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

func TestFlakesAcrossShards(t *testing.T) {
	t.Parallel()
	cases := strings.NewReplacer("P", `<testcase name="it works"/>`, "F", `<testcase name="it works"><failure/></testcase>`)
	// Each attempt has a run, a matrix combination, a shard, and the results of its tests, which all have one name.
	for name, c := range map[string]struct {
		attempts string
		flaky    bool
	}{
		"moved to another shard":      {"a u 1 F, b u 0 P", true},
		"retried shard":               {"a u 1 F, a u 1 P", true},
		"another combination":         {"a u-1 1 F, b u-2 1 P", false},
		"namesakes in two shards":     {"a u 0 F, a u 1 P", false},
		"namesakes swap shards":       {"a u 0 F, a u 1 P, b u 0 P, b u 1 F", false},
		"namesakes swap order":        {"a u 0 FP, a u 0 PF", false},
		"only the namesake has ended": {"a u 0 FP, b u 0 P", false},
		"namesake is retried":         {"a u 0 F, a u 1 P, a u 1 P", false},
		"all namesakes pass later":    {"a u 0 FP, b u 0 P, b u 1 P", true},
		"retry beside a namesake":     {"a u 0 F, a u 0 P, a u 1 P", true},
	} {
		t.Run(name, func(t *testing.T) {
			var reports []*Report
			for attempt := range strings.SplitSeq(c.attempts, ",") {
				words := strings.Fields(attempt)
				reports = append(reports, &Report{
					Run:  &ci.Run{ID: ci.RunID(words[0]), Workflow: &ci.Workflow{}, Source: ci.Source{SHA: "a"}},
					Def:  &ci.Step{ID: words[1] + "-" + words[2], Variant: &ci.Variant{Group: "u", Shard: int(words[2][0] - '0'), Shards: 2}},
					Step: &ci.StepRun{}, Attempt: &ci.Attempt{},
					Content: parsed(ci.ReportJUnit, "<testsuite>"+cases.Replace(words[3])+"</testsuite>"),
				})
			}
			flaky := Flakes(reports)
			for i, r := range reports {
				if flaky(r, &r.Tests[0]) != c.flaky {
					t.Errorf("attempt %d: flaky is %t", i, !c.flaky)
				}
			}
		})
	}
}

func TestNamesakesAreNotReruns(t *testing.T) {
	t.Parallel()
	long := `name="` + strings.Repeat("x", testreport.MaxName)
	twice := func(attributes string) string {
		return fmt.Sprintf(`<testcase %[1]s><failure/></testcase><testcase %[1]s/>`, attributes)
	}
	for name, c := range map[string]struct {
		root, suite, cases string
		flaky              bool
	}{
		"Jest":                 {suite: "undefined", cases: twice(`classname=" renders" name=" renders"`)},
		"Mocha":                {suite: "Cart", cases: twice(`classname="adds" name="Cart adds"`)},
		"Mocha's xunit":        {suite: "Mocha Tests", cases: twice(`classname="Cart" name="adds"`)},
		"Vitest":               {root: "vitest tests", suite: "a.test.js", cases: twice(`classname="a.test.js" name="adds"`)},
		"JUnit parameters":     {suite: "a.T", cases: twice(`classname="a.T" name="[1] 0"`)},
		"other files":          {cases: `<testcase name="t" file="a"><failure/></testcase><testcase name="t" file="b"/>`},
		"long names":           {cases: `<testcase ` + long + `1"><failure/></testcase><testcase ` + long + `2"/>`},
		"long names in pytest": {suite: "pytest", cases: `<testcase ` + long + `1"/><testcase ` + long + `2"/>`},
		"rerun of a long name": {cases: twice(long + `1"`), flaky: true},
		"gotestsum":            {suite: "m/a", cases: twice(`classname="m/a" name="TestA/two_words"`), flaky: true},
		"Gradle with Kotlin":   {suite: "a.T", cases: twice(`classname="a.T" name="adds tax()"`), flaky: true},
		"pytest parameters":    {suite: "pytest", cases: strings.Repeat(`<testcase name="test_a[b c]"/>`, 2), flaky: true},
	} {
		t.Run(name, func(t *testing.T) {
			xml := fmt.Sprintf(`<testsuites name=%q><testsuite name=%q>%s</testsuite></testsuites>`, c.root, c.suite, c.cases)
			tests := parsed(ci.ReportJUnit, xml).Tests
			if len(tests) != 2 || slices.ContainsFunc(tests, func(x testreport.Test) bool { return x.Flaky != c.flaky }) {
				t.Errorf("got %+v", tests)
			}
		})
	}
}

func TestCleanRetryMakesNoTestFlaky(t *testing.T) {
	t.Parallel()
	for name, clean := range map[string]bool{"a clean retry": true, "a plain retry": false} {
		run := &ci.Run{Workflow: &ci.Workflow{}, Source: ci.Source{SHA: "a"}, CleanRetry: clean}
		var reports []*Report
		for i, result := range []string{"<failure/>", ""} {
			reports = append(reports, &Report{
				Run: run, Def: &ci.Step{ID: "unit"}, Step: &ci.StepRun{Generation: 2}, Attempt: &ci.Attempt{Generation: i + 1},
				Content: parsed(ci.ReportJUnit, `<testsuite><testcase name="t">`+result+"</testcase></testsuite>"),
			})
		}
		if Flakes(reports)(reports[1], &reports[1].Tests[0]) == clean {
			t.Errorf("after %s, flaky is %t", name, clean)
		}
	}
}
