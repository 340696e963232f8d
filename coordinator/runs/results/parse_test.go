package results

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

var junitCases = map[string]struct{ xml, want string }{
	"results": {
		`<?xml version="1.0"?><testsuites><testsuite name="s"><testcase classname="c" name="a" time="1,234.5"/>
		<testcase name="b" time="0,5" file="b.py" line="7"><failure message="1 &lt; 2"><![CDATA[at <b>]]></failure><system-out>x</system-out></testcase>
		<testcase name="c" time="NaN"><error>boom` + "\n" + `trace</error><skipped/></testcase><testcase name="d"><skipped message="later"/></testcase>
		<testcase name="e" status="notrun"/></testsuite></testsuites>`,
		`c a passed 1234.5|s b failed 0.5 1 < 2 at <b> b.py:7|s c failed 0 boom boom trace|s d skipped 0 later|s e skipped 0`,
	},
	"nested suites and cases outside a suite": {
		`<testsuites><testcase classname="test" name="top"/><testsuite name="a"><testsuite name="b"><testcase classname="test" name="x"/></testsuite><testcase name="y"/></testsuite></testsuites>`,
		`test top passed 0|b x passed 0|a y passed 0`,
	},
	"surefire rerun": {`<testsuite><testcase name="a"><flakyFailure message="m"/></testcase></testsuite>`, `a passed 0 m flaky`},
	"suite error": {
		`<testsuites><testsuite name="a" errors="1"><error message="cannot load">trace</error></testsuite>
		<testsuite name="b" errors="1"><system-err>why</system-err></testsuite><testsuite name="c" errors="0"/></testsuites>`,
		`a (suite) failed 0 cannot load trace|b (suite) failed 0 the suite reports a failure but lists no test why`,
	},
	"ctest": {
		`<testsuite><testcase name="a"><failure message="Failed"/><system-out>why</system-out></testcase>
		<testcase name="b"><system-out>noise</system-out></testcase></testsuite>`,
		`a failed 0 Failed why|b passed 0`,
	},
	"bazel": {
		`<testsuites><testsuite name="t"><testcase name="t"><error message="exit 1"/></testcase><system-out>log <![CDATA[why]]></system-out>
		</testsuite></testsuites>`,
		`t t failed 0 exit 1 log why`,
	},
	"node todo": {`<testsuites><testcase name="a"><skipped type="todo"/><failure message="m"/></testcase></testsuites>`, `a skipped 0 todo`},
	"nested trace": {
		`<testsuite><testcase name="a"><flakyError message="m"><stackTrace>at</stackTrace><system-out>x</system-out>
		</flakyError></testcase></testsuite>`,
		`a passed 0 m at flaky`,
	},
	"attributes": {
		`<testsuite><testcase name="a>'"/><testcase` + strings.Repeat(` a=">"`, testreport.MaxAttributes+1) + `/></testsuite>`,
		`a>' passed 0|an element has more than 1000 attributes on line 1`,
	},
	"colors and control characters": {
		"\xef\xbb\xbf<testsuite><testcase name=\"a\x00\"><failure message=\"&#x1b;[31mred&#27;[0m&#8;&#10;\">\x1b[1mbold</failure></testcase></testsuite>",
		`a failed 0 red bold`,
	},
	"latin-1":   {"<?xml version=\"1.0\" encoding=\"ISO-8859-1\"?><testsuite><testcase name=\"caf\xe9\"/></testsuite>", `café passed 0`},
	"utf-16":    {"\xff\xfe" + strings.Join(strings.Split(`<testsuite><testcase name="a"/></testsuite>`, ""), "\x00") + "\x00", `a passed 0`},
	"truncated": {"<testsuite><testcase name=\"a\"/>\n<testcase name=\"b", `a passed 0|invalid or truncated XML on line 2`},
	"empty":     {``, `the file has no XML element`},
	"other XML": {`<coverage/>`, `not a JUnit report: the root element must be testsuites or testsuite`},
	"entity":    {`<!DOCTYPE x [<!ENTITY e "text">]><testsuite name="&e;"/>`, `invalid or truncated XML on line 1`},
	"deep":      {strings.Repeat("<testsuite>", 100), `elements are nested more than 64 deep on line 1`},
}

func TestParseJUnit(t *testing.T) {
	t.Parallel()
	for name, c := range junitCases {
		var got []string
		_, err := testreport.ParseJUnit([]byte(c.xml), func(x testreport.Test) error {
			line := fmt.Sprintln(x.Suite, x.Name, x.Result, x.Seconds, x.Message, x.Details)
			if x.File != "" {
				line += fmt.Sprintf("%s:%d", x.File, x.Line)
			}
			if x.Flaky {
				line += "flaky"
			}
			got = append(got, strings.Join(strings.Fields(line), " "))
			return nil
		})
		if err != nil {
			got = append(got, err.Error())
		}
		if text := strings.Join(got, "|"); text != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", name, text, c.want)
		}
	}
}

const checkstyle = `<checkstyle><file name="/var/lib/slipway/work/shop/ci/lint~2/src/a.go"><error line="3" column="4" severity="warning" message="m" source="r"/>
<error severity="ignore"/></file><file name="./b.go"><error line="-1" message="n"/></file></checkstyle>`

func parsed(format ci.ReportFormat, data string) *Content {
	c := &Content{}
	c.parse(&file{format: format, name: "report", data: []byte(data)}, &Report{Run: &ci.Run{Tenant: "shop"}, Def: &ci.Step{Checkout: ci.Checkout{Path: "src"}}})
	return c
}

func TestParseCheckstyle(t *testing.T) {
	t.Parallel()
	c := parsed(ci.ReportCheckstyle, checkstyle)
	if got := fmt.Sprint(c.Annotations, c.Problems); got != "[{checkstyle warning a.go 3 4 r m} {checkstyle error b.go 0 0  n}] []" {
		t.Error(got)
	}
}

func TestResultsOfAnAttemptAreLimited(t *testing.T) {
	t.Parallel()
	c := parsed(ci.ReportJUnit, `<testsuite name="`+strings.Repeat("s", 2*testreport.MaxName)+`">`+strings.Repeat("<testcase/>", 60_000)+"</testsuite>")
	if len(c.Tests) == 0 || len(c.Tests) == 60_000 || len(c.Problems) != 1 || !strings.Contains(c.Problems[0].Message, "limit") {
		t.Errorf("%d tests, problems %v", len(c.Tests), c.Problems)
	}
}

func TestFlakes(t *testing.T) {
	t.Parallel()
	report := func(result string, edit func(*Report)) *Report {
		r := &Report{
			Run: &ci.Run{ID: ci.RunID(result), Workflow: &ci.Workflow{}, Source: ci.Source{SHA: "a"}}, Def: &ci.Step{}, Step: &ci.StepRun{}, Attempt: &ci.Attempt{},
			Content: &Content{Tests: []testreport.Test{{Name: "t", Result: result}}},
		}
		edit(r)
		return r
	}
	for name, edit := range map[string]func(*Report){
		"":                func(*Report) {},
		"commit":          func(r *Report) { r.Run.Source.SHA = "b" },
		"local changes":   func(r *Report) { r.Run.Source.Dirty, r.Run.Source.Archive = true, "x" },
		"tenant":          func(r *Report) { r.Run.Tenant = "other" },
		"workflow":        func(r *Report) { r.Run.Workflow.Name = "other" },
		"step":            func(r *Report) { r.Def.ID = "other" },
		"parameter":       func(r *Report) { r.Run.Params = map[string]string{"a": "b"} },
		"variable":        func(r *Report) { r.Step.Override.Env = map[string]string{"a": "b"} },
		"stored variable": func(r *Report) { r.Run.Vars = map[string]string{"a": "b"} },
		"image":           func(r *Report) { r.Attempt.ImageDigest = "other" },
		"secret":          func(r *Report) { r.Attempt.SecretVersions = "other" },
		"shell":           func(r *Report) { r.Attempt.Shell = true },
		"variable of a need": func(r *Report) {
			r.Def.Needs = []string{"build"}
			r.Run.Manual = []ci.ManualInput{{Kind: ci.InputRetryEnv}}
			r.Run.Workflow.Steps = []ci.Step{{ID: "build"}}
			r.Run.Steps = []*ci.StepRun{{ID: "build", State: ci.StepPassed, Override: ci.Override{Env: map[string]string{"a": "b"}}}}
		},
		"suite":  func(r *Report) { r.Tests[0].Suite = "other" },
		"result": func(r *Report) { r.Tests[0].Result = testreport.Skipped },
	} {
		all := []*Report{report(testreport.Failed, func(*Report) {}), report(testreport.Passed, edit)}
		for _, r := range all {
			if got := Flakes(all)(r, &r.Tests[0]); got != (name == "") {
				t.Errorf("with another %q: flaky is %v", name, got)
			}
		}
	}
	c := parsed(ci.ReportJUnit, `<testsuite><testcase name="a"><failure/></testcase><testcase name="b"/><testcase name="a"/></testsuite>`)
	if !c.Tests[0].Flaky || c.Tests[1].Flaky || !c.Tests[2].Flaky {
		t.Errorf("a rerun within one file: %+v", c.Tests)
	}
}

func TestOnlyRerunsAreFlaky(t *testing.T) {
	t.Parallel()
	cases := strings.NewReplacer(
		"PASS", `<testcase classname="c" name="t"/>`, "FAIL", `<testcase classname="c" name="t"><failure/></testcase>`,
		"OK", `<testcase classname="test" name="t"/>`, "BAD", `<testcase classname="test" name="t"><failure/></testcase>`)
	for name, c := range map[string]struct{ xml, want string }{
		"Playwright projects": {
			`<testsuite name="c" hostname="chromium">PASS</testsuite><testsuite name="c" hostname="firefox">FAIL</testsuite>`,
			"c [chromium] passed|c [firefox] failed",
		},
		"Node suites": {
			`<testsuite name="a"><testsuite name="e">OK</testsuite></testsuite><testsuite name="b"><testsuite name="e">BAD</testsuite></testsuite>`,
			"a › e passed|b › e failed",
		},
		"Node, equal names":   {`BAD OK`, "test failed|test passed"},
		"class in two suites": {`<testsuite name="a">FAIL</testsuite><testsuite name="b">PASS</testsuite>`, "a › c failed|b › c passed"},
		"gotestsum":           {`<testsuite name="c" hostname="h">FAIL PASS</testsuite>`, "c failed flaky|c passed flaky"},
		"repeated suite":      {`<testsuite name="s">FAIL</testsuite><testsuite name="s">PASS</testsuite>`, "c failed flaky|c passed flaky"},
		"pytest, passes":      {`<testsuite name="pytest">PASS PASS</testsuite>`, "c failed flaky|c passed flaky"},
		"pytest, fails":       {`<testsuite name="pytest">PASS FAIL</testsuite>`, "c failed|c failed"},
	} {
		var got []string
		for _, x := range parsed(ci.ReportJUnit, "<testsuites>"+cases.Replace(c.xml)+"</testsuites>").Tests {
			got = append(got, x.Suite+" "+x.Result+map[bool]string{true: " flaky"}[x.Flaky])
		}
		if text := strings.Join(got, "|"); text != c.want {
			t.Errorf("%s: got %s, want %s", name, text, c.want)
		}
	}
}

func TestLongOutputKeepsItsEnd(t *testing.T) {
	t.Parallel()
	output := strings.Repeat("é<![CDATA[€]]>", 3*testreport.MaxDetails) + "why"
	c := parsed(ci.ReportJUnit, `<testsuite><testcase><failure/><system-out>`+output+`</system-out></testcase></testsuite>`)
	if got := c.Tests[0].Details; !strings.HasSuffix(got, "é€why") || len(got) > testreport.MaxDetails+len("…") || !utf8.ValidString(got) {
		t.Errorf("got %d bytes that end in %q", len(got), got[max(0, len(got)-20):])
	}
}

// Not parallel: it counts the allocations of the process.
func TestManyAttributesTakeLittleMemory(t *testing.T) {
	data := `<testsuite` + strings.Repeat(` a=""`, 400_000) + `/>`
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	c := parsed(ci.ReportJUnit, data)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 8*uint64(len(data)) || len(c.Problems) != 1 {
		t.Errorf("%d bytes of XML took %d bytes; problems: %v", len(data), used, c.Problems)
	}
}

// Protobuf refuses to send a string that is not UTF-8.
func FuzzParse(f *testing.F) {
	f.Add(checkstyle)
	for _, c := range junitCases {
		f.Add(c.xml)
	}
	f.Fuzz(func(t *testing.T, data string) {
		for _, format := range []ci.ReportFormat{ci.ReportJUnit, ci.ReportCheckstyle, ci.ReportText} {
			if text := fmt.Sprint(*parsed(format, data)); !utf8.ValidString(text) || strings.ContainsRune(text, 0x1b) {
				t.Errorf("%s: %q", format, text)
			}
		}
	})
}
