package results

import (
	"container/list"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/shared/ci"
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
		err := parseJUnit([]byte(c.xml), func(x Test) error {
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
	c := parsed(ci.ReportJUnit, `<testsuite name="`+strings.Repeat("s", 2*maxName)+`">`+strings.Repeat("<testcase/>", 60_000)+"</testsuite>")
	if len(c.Tests) == 0 || len(c.Tests) == 60_000 || len(c.Problems) != 1 || !strings.Contains(c.Problems[0].Message, "limit") {
		t.Errorf("%d tests, problems %v", len(c.Tests), c.Problems)
	}
}

func TestFlakes(t *testing.T) {
	t.Parallel()
	report := func(result string, edit func(*Report)) *Report {
		r := &Report{
			Run: &ci.Run{ID: ci.RunID(result), Workflow: &ci.Workflow{}, Source: ci.Source{SHA: "a"}}, Def: &ci.Step{}, Step: &ci.StepRun{}, Attempt: &ci.Attempt{},
			Content: &Content{Tests: []Test{{Name: "t", Result: result}}},
		}
		edit(r)
		return r
	}
	for name, edit := range map[string]func(*Report){
		"":              func(*Report) {},
		"commit":        func(r *Report) { r.Run.Source.SHA = "b" },
		"local changes": func(r *Report) { r.Run.Source.Dirty, r.Run.Source.Archive = true, "x" },
		"tenant":        func(r *Report) { r.Run.Tenant = "other" },
		"workflow":      func(r *Report) { r.Run.Workflow.Name = "other" },
		"step":          func(r *Report) { r.Def.ID = "other" },
		"parameter":     func(r *Report) { r.Run.Params = map[string]string{"a": "b"} },
		"variable":      func(r *Report) { r.Step.Override.Env = map[string]string{"a": "b"} },
		"suite":         func(r *Report) { r.Tests[0].Suite = "other" },
		"result":        func(r *Report) { r.Tests[0].Result = Skipped },
	} {
		all := []*Report{report(Failed, func(*Report) {}), report(Passed, edit)}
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

func TestCacheDropsTheLeastRecentlyUsed(t *testing.T) {
	t.Parallel()
	c := cache{limit: 10, entries: map[string]*list.Element{}}
	c.put("a", &Content{weight: 4})
	c.put("b", &Content{weight: 4})
	c.get("a")
	c.put("c", &Content{weight: 4})
	if c.get("a") == nil || c.get("b") != nil || c.get("c") == nil || c.weight != 8 {
		t.Errorf("the cache has %v", c.entries)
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
