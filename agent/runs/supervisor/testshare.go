package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/fileset"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/shardcheck"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
)

// maxAbsentInLog is how many tests without a result the log names.
const maxAbsentInLog = 20

var errNoShare = errors.New("the shard did not take its share of the tests; call `slipway step split` in every shard, or remove tests.missing")

// checkShare compares the share of an attempt that would pass with its JUnit reports. It logs the tests
// without a result, and fails the attempt unless the reports allow that. It returns only the error of ctx.
func (w *worker) checkShare(ctx context.Context, o *Outcome, files *reportDir) error {
	step := &w.entry.Assignment.Step
	junit := slices.IndexFunc(step.Artifacts, func(a ci.ArtifactSpec) bool { return a.Report() == ci.ReportJUnit })
	if o.State != ci.AttemptSucceeded || junit < 0 {
		return nil
	}
	spec := step.Artifacts[junit]
	fail := func(problem string) {
		if !spec.AllowsMissingTests {
			o.State = ci.AttemptFailed
			o.Reason = ci.ReasonMissingTests
			o.Message = problem
		}
	}
	req, answer, err := files.share()
	if errors.Is(err, errNoShare) && !step.RequireResults { // the runner may divide the tests itself
		return nil
	}
	if err != nil {
		fail(err.Error())
		return nil
	}
	reports, err := readJUnit(ctx, w.entry.Workspace.Dir, seenAt(&w.entry), spec.Paths)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		reports.Unread = true
		w.log.Say("tests: %v", err)
	}
	verdict := shardcheck.NewMatcher(req.Tests).Compare(answer.Shards, answer.Index, reports)
	if len(verdict.Absent) > 0 {
		w.logAbsentTests(verdict)
		fail(verdict.Summary() + "; the end of the log has the names")
	}
	return nil
}

func (w *worker) logAbsentTests(v shardcheck.Verdict) {
	w.log.Say("tests: %s:", v.Summary())
	for _, name := range v.Absent[:min(len(v.Absent), maxAbsentInLog)] {
		w.log.Say("  %s", name)
	}
	if len(v.Absent) > maxAbsentInLog {
		w.log.Say("  and %d more, which `slipway tests --plan` lists", len(v.Absent)-maxAbsentInLog)
	}
	if v.Doubt != "" {
		w.log.Say("list the tests by the names that the reports have, or set `tests.missing: warn`")
	} else {
		w.log.Say("if these are files with no selected test, let the runner list its tests with `slipway step split --list`")
	}
}

// share returns the list and the plan of `slipway step split`.
func (d *reportDir) share() (req testsplit.Request, answer testsplit.Answer, _ error) {
	read := func(name string, into any) error {
		data, err := d.readUpTo(name, testsplit.MaxBytes)
		if err != nil {
			return err
		}
		return json.Unmarshal(data, into)
	}
	err := errors.Join(read(testsplit.RequestFile, &req), read(testsplit.AnswerFile, &answer))
	if errors.Is(err, fs.ErrNotExist) {
		return req, answer, errNoShare
	}
	if err != nil || len(answer.Shards) != len(req.Tests) {
		return req, answer, errors.New("cannot read the shard's share; the step must not change the files split.* in $SLIPWAY_REPORT_DIR")
	}
	return req, answer, nil
}

// readJUnit reads the reports in a workspace, within the limits of coordinators. With an error, it returns what it could read.
func readJUnit(ctx context.Context, workspace, seenAt string, patterns []string) (reports shardcheck.Reports, problem error) {
	root, err := os.OpenRoot(workspace)
	if err != nil {
		return reports, err
	}
	defer func() { _ = root.Close() }()
	set, err := fileset.Find(ctx, root, patterns, func(string) {}) // the upload logs the same warnings
	if err != nil {
		return reports, err
	}
	relative := func(name string) string {
		return strings.TrimPrefix(strings.TrimPrefix(name, workspace+"/"), seenAt+"/")
	}
	weight := 0
	add := func(t testreport.Test) error {
		reports.Cases = append(reports.Cases, shardcheck.Case{File: relative(t.File), Suite: t.Suite, SuiteFile: relative(t.SuiteFile), Name: t.Name})
		weight += testreport.ItemWeight + len(t.File) + len(t.Suite) + len(t.Name)
		if weight > testreport.MaxWeight {
			return testreport.ErrTooMany
		}
		return nil
	}
	dir := reportDir{path: workspace}
	var size int64
	for _, f := range set.Files {
		size += f.Size
		if f.Size > testreport.MaxFileSize || size > testreport.MaxSize {
			return reports, fmt.Errorf("%s exceeds the size limits of reports; leave out captured output, or use more shards", f.Path)
		}
		var empty []string
		data, err := dir.readUpTo(f.Source, testreport.MaxFileSize)
		if err == nil {
			empty, err = testreport.ParseJUnit(data, add)
		}
		for _, name := range empty {
			reports.EmptySuites = append(reports.EmptySuites, relative(name))
		}
		if err != nil {
			problem = fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	return reports, problem
}
