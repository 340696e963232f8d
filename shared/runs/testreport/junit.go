package testreport

import (
	"cmp"
	"errors"
	"hash/maphash"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// suiteTestName names the entry for a failure of a suite itself, such as a class that does not load.
const suiteTestName = "(suite)"

// suite is a testsuite or testsuites element.
type suite struct {
	parent     *suite
	name, host string
	path       uint64 // hash of its name and those of the suites around it
	first      int    // index of its first test case
	output     string
	titled     bool // it or a suite around it is one of titledSuites
}

// fullName joins the names of the nested suites.
func (s *suite) fullName() string {
	name := s.name
	for p := s.parent; p != nil && len(name) < MaxName; p = p.parent {
		if p.name != "" {
			name = p.name + " › " + name
		}
	}
	return name
}

// testCase is a Test while its file is read.
type testCase struct {
	Test
	in       *suite
	output   string
	node     bool   // from Node's test runner, which gives every case the class name "test"
	todo     bool   // a failure is expected
	identity uint64 // hash of the attributes that name it, at their full length
}

// junitFile collects the cases of one file, because later elements decide what earlier ones mean.
type junitFile struct {
	cases  []testCase
	empty  []string
	weight int
	open   testCase
	suite  *suite
	trace  string // of the open child of a test case
	file   string // see Test.SuiteFile
	seed   maphash.Seed
}

// ParseJUnit calls add for each test case. Those before an error count. It returns the names and
// files of the suites without a test case, such as a Go package that has no tests.
func ParseJUnit(data []byte, add func(Test) error) (emptySuites []string, _ error) {
	f := junitFile{seed: maphash.MakeSeed()}
	invalid := walk(data, f.visit)
	f.markPytestReruns()
	if err := f.emit(add); err != nil {
		return nil, err
	}
	return f.empty, invalid
}

func isSuite(name string) bool { return name == "testsuite" || name == "testsuites" }

func (f *junitFile) visit(open []element, end bool) error {
	e, parent := &open[len(open)-1], ""
	if len(open) > 1 {
		parent = open[len(open)-2].Name.Local
	}
	switch name := e.Name.Local; {
	case parent == "" && !isSuite(name):
		return errors.New("not a JUnit report: the root element must be testsuites or testsuite")
	case isSuite(name) && end:
		return f.endSuite(e)
	case isSuite(name):
		f.beginSuite(e)
	case name == "testcase" && end:
		return f.add(f.open)
	case name == "testcase":
		f.open, f.trace = newCase(e, f.suite), ""
		f.open.SuiteFile = f.file
		f.open.identity = identityOf(e, f.seed)
	case !end:
	case name == "stackTrace": // Surefire and Playwright nest it in a rerun's element
		f.trace = Clip(string(e.text), MaxDetails)
	case parent == "testcase" && e.isOutput():
		f.open.output = joinOutput(f.open.output, e)
	case parent == "testcase":
		f.open.apply(e, f.trace)
		f.trace = ""
	case isSuite(parent) && e.isOutput():
		f.suite.output = joinOutput(f.suite.output, e)
	case isSuite(parent) && (name == "error" || name == "failure"):
		c := f.suiteCase()
		c.apply(e, "")
		return f.add(c)
	}
	return nil
}

func (f *junitFile) beginSuite(e *element) {
	s := &suite{parent: f.suite, host: e.attr("hostname", MaxName), first: len(f.cases)}
	if e.Name.Local == "testsuite" {
		s.name = e.attr("name", MaxName)
	}
	f.file = cmp.Or(e.attr("file", MaxName), f.file)
	s.titled = titledSuites[e.attr("name", MaxName)]
	var outer uint64
	if s.parent != nil {
		outer = s.parent.path
		s.titled = s.titled || s.parent.titled
	}
	s.path = maphash.Comparable(f.seed, [2]uint64{outer, maphash.String(f.seed, s.name)})
	f.suite = s
}

func (f *junitFile) endSuite(e *element) (err error) {
	s := f.suite
	if len(f.cases) == s.first && e.number("errors")+e.number("failures") > 0 {
		c := f.suiteCase()
		c.Result, c.Message = Failed, "the suite reports a failure but lists no test"
		err = f.add(c)
	}
	if len(f.cases) == s.first {
		err = f.addEmpty(cmp.Or(e.attr("file", MaxName), s.name))
	}
	// Bazel describes a test program as a suite of one case, and puts its log beside that case.
	if own := f.cases[s.first:]; len(own) == 1 && own[0].Result == Failed && own[0].Details == "" {
		own[0].Details = s.output
		f.weight += len(s.output)
	}
	s.output, f.suite = "", s.parent
	return err
}

func (f *junitFile) addEmpty(name string) error {
	if name == "" {
		return nil
	}
	f.empty = append(f.empty, name)
	f.weight += ItemWeight + len(name)
	if f.weight > MaxWeight {
		return ErrTooMany
	}
	return nil
}

func (f *junitFile) suiteCase() testCase {
	return testCase{Test: Test{Suite: f.suite.name, Name: suiteTestName}, in: f.suite}
}

func (f *junitFile) add(c testCase) error {
	if c.Result == Failed && c.Details == "" { // CTest
		c.Details = c.output
	}
	c.output = ""
	f.cases = append(f.cases, c)
	if f.weight += ItemWeight + len(c.Suite) + len(c.Name) + len(c.Message) + len(c.Details) + len(c.File); f.weight > MaxWeight {
		return ErrTooMany
	}
	return nil
}

// joinOutput keeps the end of captured output, where a program says why it failed.
func joinOutput(before string, e *element) string {
	text := strings.TrimSpace(before + "\n" + string(e.text))
	if len(text) > MaxDetails {
		return "…" + strings.ToValidUTF8(text[len(text)-MaxDetails:], "")
	}
	return strings.ToValidUTF8(text, "")
}

func newCase(e *element, in *suite) testCase {
	c := testCase{in: in, Test: Test{
		Name: e.attr("name", MaxName), Suite: e.attr("classname", MaxName), Result: Passed, File: e.attr("file", MaxName), Line: e.number("line"),
	}}
	c.node = c.Suite == "test"
	if c.Suite == "" || c.node {
		c.Suite = cmp.Or(in.name, c.Suite)
	}
	seconds := e.attr("time", 32)
	if strings.Contains(seconds, ".") {
		seconds = strings.ReplaceAll(seconds, ",", "") // 1,234.5
	}
	if s, err := strconv.ParseFloat(strings.ReplaceAll(seconds, ",", "."), 64); err == nil && s >= 0 && s < 1e9 {
		c.Seconds = s
	}
	if status := e.attr("status", 16); status == "notrun" || status == "disabled" { // GoogleTest, CTest
		c.Result = Skipped
	}
	return c
}

// apply reads a child element of a test case.
func (c *testCase) apply(e *element, trace string) {
	switch name := e.Name.Local; {
	case c.Result == Failed || c.todo: // the first failure counts
		return
	case name == "failure" || name == "error":
		c.Result = Failed
	case name == "skipped":
		c.Result, c.todo = Skipped, e.attr("type", 16) == "todo"
	case name == "flakyFailure" || name == "flakyError": // Surefire, Playwright: failed, then passed on a rerun
		c.Flaky = true
	default:
		return
	}
	c.Details = cmp.Or(Clip(string(e.text), MaxDetails), trace)
	first, _, _ := strings.Cut(c.Details, "\n")
	c.Message = cmp.Or(e.attr("message", MaxMessage), Clip(first, MaxMessage), e.attr("type", MaxName))
}

// markPytestReruns corrects the tries that pytest-rerunfailures repeated. It lists each as an
// empty case, which looks like a pass, before the last try.
func (f *junitFile) markPytestReruns() {
	last := map[uint64]*testCase{}
	for i := range f.cases {
		c := &f.cases[i]
		if c.in.name != "pytest" {
			continue
		}
		if earlier := last[c.identity]; earlier != nil && earlier.in == c.in && earlier.Result == Passed {
			earlier.Result, earlier.Message = Failed, "failed and was rerun; the report has no details"
		}
		last[c.identity] = c
	}
}

// emit passes on the cases, and distinguishes the different tests that share a name.
func (f *junitFile) emit(add func(Test) error) error {
	type places struct {
		first        *suite
		paths, hosts bool // the name occurs in several
	}
	named := map[testID]places{}
	for i := range f.cases {
		c := &f.cases[i]
		p := named[c.id()]
		p.first = cmp.Or(p.first, c.in)
		p.paths, p.hosts = p.paths || c.in.path != p.first.path, p.hosts || c.in.host != p.first.host
		named[c.id()] = p
	}
	seen := namesakes{count: map[testID]int{}, known: map[fullID]int{}}
	for _, c := range f.cases {
		titled := c.titled()
		p := named[c.id()]
		if p.paths && c.Suite == c.in.name {
			c.Suite = ci.Cut(c.in.fullName(), MaxName)
		} else if p.paths && c.in.name != "" {
			c.Suite = ci.Cut(c.in.fullName(), MaxName) + " › " + c.Suite
		}
		// Playwright writes its project there. A real host name must not become part of a test's
		// identity, because it differs between attempts.
		if p.hosts && c.in.host != "" && !c.node {
			c.Suite += " [" + c.in.host + "]"
		}
		c.Occurrence = seen.occurrence(fullID{c.id(), c.identity}, titled)
		if err := add(c.Test); err != nil {
			return err
		}
	}
	return nil
}
