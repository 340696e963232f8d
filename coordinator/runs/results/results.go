// Package results reads the test reports and annotations that steps leave as artifacts.
// Nothing of them is in the replicated state: any coordinator parses them from the bucket
// on demand, within fixed limits, and caches the result.
package results

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// Annotation is a linter's finding or, in the formats Markdown and text, a note.
type Annotation struct {
	Format       ci.ReportFormat
	Level        string
	File         string // of a note, the file that holds it
	Line, Column int
	Rule         string
	Message      string
}

// Rank orders annotations for display: notes, then findings by severity.
func (a *Annotation) Rank() int {
	if a.Format != ci.ReportCheckstyle {
		return -1
	}
	return slices.Index([]string{testreport.LevelError, testreport.LevelWarning, testreport.LevelNotice}, a.Level)
}

// Problem explains why results are missing.
type Problem struct {
	Format  ci.ReportFormat
	File    string // the report; empty if the problem is not about one
	Message string // contains no text of the report
}

// String returns the problem on one line.
func (p Problem) String() string {
	if p.File == "" {
		return p.Message
	}
	return p.File + ": " + p.Message
}

// Content is what the reports of one attempt hold. It is shared and must not be modified.
type Content struct {
	Tests       []testreport.Test
	Annotations []Annotation
	Problems    []Problem
	// EmptySuites names the suites without a test case.
	EmptySuites []string
	// Unread is set if the attempt may have reported more tests than could be read. Problems has the cause.
	Unread bool

	weight int  // estimated bytes in memory
	masked bool // the agent has masked every file
}

// Report is the content of one finished attempt, and where that attempt ran.
type Report struct {
	Run     *ci.Run
	Def     *ci.Step
	Step    *ci.StepRun
	Attempt *ci.Attempt
	*Content
}

// Latest reports whether no later attempt of the step has replaced this one.
func (r *Report) Latest() bool { return r.Step.Last() == r.Attempt }

// MayHoldSecrets reports whether the text of the report is unfit for viewers and forges: the
// step receives secrets, and its agent has not masked them.
func (r *Report) MayHoldSecrets() bool { return r.Def.ReceivesSecrets() && !r.masked }

// Unmasked returns the checksums of the reports among a step's files that its agent has not masked.
func Unmasked(step *ci.Step, files []logpath.ManifestFile) map[string]bool {
	sums := map[string]bool{}
	for _, f := range files {
		if format, _ := step.ReportFile(f.Path); format != "" && !f.Masked {
			sums[f.SHA256] = true
		}
	}
	return sums
}

// Params returns the attempt's parameters. A run records only the overrides of a step's
// current generation, so for a replaced retry it returns those of the run, and false.
func (r *Report) Params() (params map[string]string, exact bool) {
	if r.Attempt.Generation == r.Step.Generation {
		return expr.Params(r.Run, r.Step.ID), true
	}
	return r.Run.Params, r.Attempt.Generation == 1 || len(r.Run.Params) == 0
}

// maxSiblings limits the other runs that WithSiblings returns.
const maxSiblings = 20

// WithSiblings returns r, followed by the newest runs in the state that have the same
// tenant, workflow and code. Their results show which of r's tests are flaky.
func WithSiblings(v *state.View, r *ci.Run) []*ci.Run {
	runs := []*ci.Run{r}
	own := func(t ci.TenantID) bool { return t == r.Tenant }
	v.MatchingRuns(own, state.RunFilter{Workflow: r.Workflow.Name, SHA: r.Source.SHA}, "", func(o *ci.Run) bool {
		if o.ID != r.ID && o.Debug == nil && code(o) == code(r) && o.WorkflowID() == r.WorkflowID() {
			runs = append(runs, o)
		}
		return len(runs) <= maxSiblings
	})
	return runs
}

// code identifies the files that a run works on. Local changes count as other code than
// their commit.
func code(r *ci.Run) string {
	switch s := r.Source; {
	case s.SHA != "" && !s.Dirty:
		return s.SHA
	case s.Archive != "":
		return s.Archive
	}
	return string(r.ID)
}

type testID struct {
	suite, name string
	occurrence  int
}

func idOf(t *testreport.Test) testID { return testID{t.Suite, t.Name, t.Occurrence} }

// markReruns flags the tests that one file lists as both failed and passed, as runners do
// that repeat failed tests.
func markReruns(tests []testreport.Test) {
	failed, flaky := map[testID]bool{}, map[testID]bool{}
	for _, t := range tests {
		if t.Result == testreport.Failed {
			failed[idOf(&t)] = true
		}
	}
	for _, t := range tests {
		if id := idOf(&t); t.Result == testreport.Passed && failed[id] {
			flaky[id] = true
		}
	}
	for i, t := range tests {
		tests[i].Flaky = t.Flaky || flaky[idOf(&t)]
	}
}
