package report

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/runs/shardplan"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

// reported renders a failed run whose only step has one attempt for each content.
func reported(def ci.Step, contents ...results.Content) forge.Status {
	step := &ci.StepRun{ID: def.ID, State: ci.StepFailed}
	run := &ci.Run{ID: "r1", State: ci.RunFailed, Workflow: &ci.Workflow{Steps: []ci.Step{def}}, Steps: []*ci.StepRun{step}}
	var reports []*results.Report
	for i := range contents {
		step.Attempts = append(step.Attempts, &ci.Attempt{Number: i + 1})
		reports = append(reports, &results.Report{Run: run, Def: &def, Step: step, Attempt: step.Attempts[i], Content: &contents[i]})
	}
	return status(result{Check: ci.Check{State: ci.CheckRun}, run: run, findings: renderFindings(run, reports, nil, "ci.yaml")})
}

var someFindings = results.Content{
	Tests: []testreport.Test{
		{Suite: "cart", Name: "@team adds", Result: testreport.Failed, Message: "hush", Details: "```\n<img src=x>"},
		{Name: "located", Result: testreport.Failed, File: "a_test.py", Line: 9},
		{Name: "racy", Result: testreport.Passed},
	},
	Annotations: []results.Annotation{
		{Format: ci.ReportCheckstyle, Level: testreport.LevelWarning, File: "a.go", Line: 3, Message: "hush", Rule: "vet"},
		{Format: ci.ReportMarkdown, File: "note.md", Message: "# hush"},
	},
	Problems: []results.Problem{{Message: "no file matches x.xml"}},
}

func TestFindings(t *testing.T) {
	t.Parallel()
	s := reported(ci.Step{ID: "unit", Line: 4}, results.Content{Tests: []testreport.Test{{Name: "racy", Result: testreport.Failed}}}, someFindings)
	for _, want := range []string{
		"**Tests:** 2 failed, 1 passed, 1 flaky", "`cart @team adds` in `unit`\n\n````text\nhush\n```\n<img src=x>\n````\n", "this time**\n\n- `racy`",
		"- warning: `a.go:3: hush (vet)`", "```text\n# hush\n```", "no file matches x.xml",
	} {
		if !strings.Contains(s.Summary, want) {
			t.Errorf("the summary lacks %q:\n%s", want, s.Summary)
		}
	}
	var marks []string
	for _, a := range s.Annotations {
		marks = append(marks, fmt.Sprint(a.Path, ":", a.Line, " ", a.Warning))
	}
	if got := strings.Join(marks, ", "); got != "ci.yaml:4 false, a_test.py:9 false, a.go:3 true" {
		t.Error(got)
	}
}

func TestFindingsOfStepsWithSecretsAreCounts(t *testing.T) {
	t.Parallel()
	s := reported(ci.Step{ID: "unit", Secrets: []ci.SecretRef{{Name: "db"}}}, someFindings)
	if text := fmt.Sprint(s); strings.Contains(text, "hush") || strings.Contains(text, "cart") || !strings.Contains(text, "failed tests: 2, annotations: 2") {
		t.Error(text)
	}
}

func TestFindingsAreLimited(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 8<<10)
	s := reported(ci.Step{ID: "unit"}, results.Content{
		Tests:       slices.Repeat([]testreport.Test{{Name: "a", Result: testreport.Failed, Details: long}}, 100),
		Annotations: slices.Repeat([]results.Annotation{{Format: ci.ReportText, Message: long}}, 100),
	})
	if len(s.Summary) > maxFindings+1<<10 || len(s.Annotations) != maxMarks || !strings.Contains(s.Summary, "90 more") {
		t.Errorf("%d bytes and %d annotations", len(s.Summary), len(s.Annotations))
	}
}

// oneFile is a bucket in which every object has the same content. It is unavailable if that is empty.
type oneFile string

func (f oneFile) Get(context.Context, string, int64, int64) (io.ReadCloser, error) {
	if f == "" {
		return nil, ci.Errorf(ci.Unavailable, "no answer")
	}
	return io.NopCloser(strings.NewReader(string(f))), nil
}

func TestCommentReadsReportsFromTheBucket(t *testing.T) {
	t.Parallel()
	const xml = `<testsuite><testcase name="adds"><failure message="want 2"/></testcase></testsuite>`
	name := ci.ReportJUnit.ArtifactName()
	file := ci.Artifact{Path: name + "/a.xml", Size: int64(len(xml)), SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(xml)))}
	run := &ci.Run{
		ID: "r1", Tenant: "shop", State: ci.RunFailed,
		Workflow: &ci.Workflow{Steps: []ci.Step{{ID: "unit", Artifacts: []ci.ArtifactSpec{{Name: name, Paths: []string{"a.xml"}}}}}},
		Steps:    []*ci.StepRun{{ID: "unit", State: ci.StepFailed, Attempts: []*ci.Attempt{{State: ci.AttemptFailed, Artifacts: []ci.Artifact{file}}}}},
	}
	for bucket, want := range map[oneFile]string{xml: "want 2", "": "are unavailable", "replaced": "checksum"} {
		g := gatherer{view: state.New().View(), repo: &ci.Repo{}, cfg: &Config{
			Links: links.New(links.Config{}), Results: results.New(bucket, "s3://b/c"),
			Archived: func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error) { return run, nil },
		}}
		list, err := g.results(t.Context(), []ci.Check{{State: ci.CheckRun, Run: run.ID}})
		text := comment(g.repo, &ci.Head{Pull: &ci.PullHead{}}, sandboxResult{}, mergeState{}, list)
		if err != nil || !strings.Contains(text, want) || (g.missing != nil) != (bucket == "") {
			t.Errorf("want %q; error %v, missing %v:\n%s", want, err, g.missing, text)
		}
	}
}

func TestMissingTestsAreCounted(t *testing.T) {
	t.Parallel()
	shares := []shardplan.Share{{Outcome: shardplan.Missing, Absent: []string{"a", "b"}}, {Outcome: shardplan.Unconfirmed, Absent: []string{"c"}}}
	text := renderFindings(&ci.Run{}, nil, shares, "ci.yaml").markdown
	if !strings.Contains(text, "**Tests:** 2 missing") {
		t.Error(text)
	}
}

func TestQuoteOfAChildLinksToTheChild(t *testing.T) {
	t.Parallel()
	parent := result{Check: ci.Check{Run: "parent"}, URL: "https://ci.test/runs/parent"}
	text := quote{text: "wrong", attempt: 1, line: 7, child: "child", childStep: "test"}.markdown(parent, "unit")
	if !strings.Contains(text, "/runs/child/steps/test?attempt=1#L7") || !strings.Contains(text, "slipway logs child/test") {
		t.Error(text)
	}
}
