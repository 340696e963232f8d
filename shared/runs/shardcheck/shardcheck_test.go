package shardcheck

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

func TestCompare(t *testing.T) {
	t.Parallel()
	long := "test[" + strings.Repeat("x", testreport.MaxName)
	for name, tt := range map[string]struct {
		share, others string // the names of this shard and of another
		report        string
		absent, doubt string
	}{
		"no test case":             {share: "a b", others: "c", absent: "a b"},
		"skipped and failed tests": {share: "a b", report: `<testcase name="a"><skipped/></testcase><testcase name="b"><failure/></testcase>`},
		"a test of another shard":  {share: "a", others: "b", report: `<testcase name="b"/>`, absent: "a"},
		"a truncated report":       {share: "a b", report: `<testcase name="a"/><testca`, absent: "b", doubt: "cannot be read"},
		"an unlisted set-up test":  {share: "a", report: `<testcase name="a"/><testcase name="login"/>`},
		"Node.js omits a file": {
			share: "t/[id]/a.test.js t/id/a.test.js t/a.test.js", absent: "t/[id]/a.test.js",
			report: `<testcase classname="test" name="x" file="/w/t/id/a.test.js"/><testcase classname="test" name="x" file="t/a.test.js"/>`,
		},
		"a glob selects the file of another shard": {
			share: "t/[i].js", others: "t/i.js", report: `<testcase name="x" file="t/i.js"/>`, absent: "t/[i].js",
		},
		"Node.js 20 names only a file without tests": {
			share: "t/a.test.js t/empty.test.js", absent: "t/a.test.js", doubt: "match no listed name",
			report: `<testcase classname="test" name="js works"/><testcase classname="test" name="/w/t/empty.test.js"/>`,
		},
		"a Go package without tests": {
			share: "m m/cmd m/lost", absent: "m/lost", report: `<testsuite name="m/cmd" tests="0"/><testcase classname="m" name="TestA"/>`,
		},
		"a Go package above one that ran": {
			share: "m/a m/a/b m/a/c", absent: "m/a", report: `<testsuite name="m/a/c"/><testcase classname="m/a/b" name="TestA"/>`,
		},
		"a subtest with the name of a package": {
			share: "tax lib/cart", absent: "lib/cart", report: `<testcase classname="m/tax" name="TestImports/lib/cart"/>`,
		},
		"a subtest with the name of a test": {share: "TestA TestB", absent: "TestB", report: `<testcase classname="m" name="TestA/TestB"/>`},
		"pytest skips a module": {
			share: "svc/tests/test_a.py", report: `<testsuite name="pytest"><testcase classname="" name="tests.test_a"><skipped/></testcase></testsuite>`,
		},
		"pytest parameters that are punctuation": {
			share: "a.py::test[+] a.py::test[*] a.py::test[/]", absent: "a.py::test[*]",
			report: `<testcase classname="a" name="test[+]"/><testcase classname="a" name="test[/]"/>`,
		},
		"names that the parser shortens": {
			share: "a.py::" + long + "1] a.py::" + long + "2]", absent: "a.py::" + long + "2]",
			report: `<testcase classname="a" name="` + long + `1]"/>`,
		},
		"an inherited test": {
			share: "tests/test_sub.py", others: "tests/test_base.py",
			report: `<testcase classname="tests.test_sub.TestSub" file="tests/test_base.py" name="test_a"/>`,
		},
		"two files for one class": {
			share: "shop/CartTest.java shop/CartTest.kt", report: `<testcase classname="shop.CartTest" name="a"/>`,
			absent: "shop/CartTest.java shop/CartTest.kt", doubt: "do not distinguish",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var reports Reports
			empty, err := testreport.ParseJUnit([]byte("<testsuites>"+tt.report+"</testsuites>"), func(c testreport.Test) error {
				reports.Cases = append(reports.Cases, Case{c.File, c.Suite, c.SuiteFile, c.Name})
				return nil
			})
			reports.EmptySuites = empty
			reports.Unread = err != nil
			share, others := strings.Fields(tt.share), strings.Fields(tt.others)
			shardOf := slices.Concat(make([]int, len(share)), slices.Repeat([]int{1}, len(others)))
			got := NewMatcher(slices.Concat(share, others)).Compare(shardOf, 0, reports)
			if strings.Join(got.Absent, " ") != tt.absent || (got.Doubt == "") != (tt.doubt == "") || !strings.Contains(got.Doubt, tt.doubt) {
				t.Errorf("got %+v, want %q and the doubt %q", got, tt.absent, tt.doubt)
			}
		})
	}
}
