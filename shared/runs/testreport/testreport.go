// Package testreport parses JUnit and Checkstyle reports within fixed limits. Coordinators show
// their content, and agents compare it with a shard's share of the tests.
package testreport

import "fmt"

// The results of a test. A JUnit error counts as a failure.
const (
	Passed  = "passed"
	Failed  = "failed"
	Skipped = "skipped"
)

// The levels of a finding.
const (
	LevelError   = "error"
	LevelWarning = "warning"
	LevelNotice  = "notice"
)

// Limits in bytes. A size counts the files that are read, a weight the memory that their content takes.
const (
	MaxFileSize = 16 << 20
	MaxSize     = 64 << 20 // of one attempt
	MaxWeight   = 32 << 20 // of one attempt
	ItemWeight  = 160      // of a test, finding or problem without its text
)

// ErrTooMany means that reports exceed MaxWeight.
var ErrTooMany = fmt.Errorf("the step's results exceed the limit of %d MiB, and the rest is not listed; use shards", MaxWeight>>20)

// Test is one execution of a test case.
type Test struct {
	Suite, Name      string
	Result           string
	Seconds          float64
	Message, Details string
	File             string
	Line             int
	// SuiteFile is the file attribute of the latest suite that had one. Cypress names the file only
	// on an empty suite before those with the tests.
	SuiteFile string
	// Flaky is set if the runner says that the test passed on a rerun. The coordinator
	// also sets it if one report shows both a failure and a pass.
	Flaky bool
	// Occurrence counts the different tests with this suite and name before it.
	Occurrence int
}

type testID struct{ suite, name string }

func (t *Test) id() testID { return testID{t.Suite, t.Name} }

// Finding is an entry of a Checkstyle report.
type Finding struct {
	Level        string
	File         string
	Line, Column int
	Rule         string
	Message      string
}
