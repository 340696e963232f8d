package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/runs/shardplan"
	"github.com/slipway-ci/slipway/coordinator/runs/testcount"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/paging"
	"github.com/slipway-ci/slipway/shared/runs/testreport"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultResults = 1000
	maxResults     = 1 << 20
	maxResultBytes = 32 << 20
	// A search for a commit's runs returns a page after maxCommitRuns or searchTime.
	maxCommitRuns = 200
	searchTime    = 15 * time.Second
	// resultFlaky is a filter, not the result of a test.
	resultFlaky = "flaky"
)

var commitPrefix = lazyregexp.New(`^[0-9a-fA-F]{4,64}$`)

// resultService serves ResultService.
type resultService struct{ api *API }

// hidesReport reports whether the caller may see only the totals of a report. A viewer
// has no other way to obtain a secret.
func (c Caller) hidesReport(r *results.Report) bool {
	return r.MayHoldSecrets() && c.hidesUnmasked(r.Run.Tenant)
}

func (c Caller) hidesUnmasked(t ci.TenantID) bool { return c.roleIn(t) == ci.RoleViewer }

// unmaskedReports begins the message for a viewer from whom reports are hidden.
const unmaskedReports = "the step receives secrets and its agent did not mask its reports"

// ListTests lists the tests of a run or a commit.
func (s resultService) ListTests(ctx context.Context, req *pb.ListTestsRequest) (*pb.ListTestsResponse, error) {
	limit, err := bounded(req.GetLimit(), defaultResults, maxResults)
	if err != nil {
		return nil, err
	}
	if !slices.Contains([]string{"", testreport.Passed, testreport.Failed, testreport.Skipped, resultFlaky, shardplan.Missing}, req.GetResult()) {
		return nil, ci.FieldErrorf(ci.Invalid, "result", "there is no test result %q; use passed, failed, skipped, flaky or missing", req.GetResult())
	}
	res := &pb.ListTestsResponse{}
	var runs []*ci.Run
	switch {
	case (req.GetRun() == "") == (req.GetSha() == ""):
		err = ci.FieldErrorf(ci.Invalid, "run", "name either a run or a commit")
	case req.GetRun() != "":
		runs, err = s.withSiblings(ctx, req.GetRun(), req.GetStep())
	default:
		runs, res.Next, err = s.commitRuns(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	reports, err := s.api.cfg.Results.Read(ctx, runs)
	if err != nil {
		return nil, err
	}
	list := testList{req: req, res: res, flaky: results.Flakes(reports), name: strings.ToLower(req.GetName())}
	who := s.api.cfg.Caller(ctx)
	for _, r := range reports {
		junit := slices.ContainsFunc(r.Def.Artifacts, func(a ci.ArtifactSpec) bool { return a.Report() == ci.ReportJUnit })
		if !junit || req.GetRun() != "" && r.Run != runs[0] || !inStep(r.Def, req.GetStep()) || req.GetLatest() && !r.Latest() {
			continue
		}
		res.Attempts = append(res.Attempts, s.testAttempt(ctx, r))
		res.Problems = append(res.Problems, reportProblems(r, true)...)
		list.add(r, who.hidesReport(r))
	}
	list.finish(ctx, limit)
	if req.GetRun() != "" {
		runs = runs[:1] // the others only show which tests are flaky
	}
	shares, err := s.addPlans(ctx, req, res, runs, reports)
	if err != nil {
		return nil, err
	}
	list.count(shares)
	return res, nil
}

// inStep reports whether a step is the named one or belongs to the named matrix.
func inStep(def *ci.Step, name string) bool {
	return name == "" || def.ID == name || def.Group() == name
}

// findResultsRun is find, and checks that the run has the step if one is named.
func (s resultService) findResultsRun(ctx context.Context, run, step string) (*ci.Run, error) {
	r, err := s.api.find(ctx, s.api.cfg.Store.View(), run)
	if err == nil && step != "" {
		_, err = findStep(r, r.Workflow.StepIDs(step)[0])
	}
	return r, err
}

// withSiblings returns a run, followed by the runs that can show its tests to be flaky.
func (s resultService) withSiblings(ctx context.Context, run, step string) ([]*ci.Run, error) {
	r, err := s.findResultsRun(ctx, run, step)
	if err != nil {
		return nil, err
	}
	return results.WithSiblings(s.api.cfg.Store.View(), r), nil
}

// commitRuns returns the runs of a commit, newest first, and where to continue the search.
func (s resultService) commitRuns(ctx context.Context, req *pb.ListTestsRequest) (runs []*ci.Run, next string, _ error) {
	if !commitPrefix.MatchString(req.GetSha()) {
		return nil, "", ci.FieldErrorf(ci.Invalid, "sha", "%q is not a commit ID: give at least 4 hexadecimal digits, as `git rev-parse HEAD` prints them", req.GetSha())
	}
	next = req.GetBefore()
	for began := time.Now(); ; {
		page, err := s.api.ListRuns(ctx, &pb.ListRunsRequest{Tenant: req.GetTenant(), Sha: req.GetSha(), Before: next, Limit: int32(maxCommitRuns - len(runs))})
		if err != nil {
			return nil, "", err
		}
		for _, row := range page.GetRuns() {
			r, err := s.api.find(ctx, s.api.cfg.Store.View(), row.GetId())
			if err != nil {
				return nil, "", err
			}
			runs = append(runs, r)
		}
		if next = page.GetNext(); next == "" || len(runs) >= maxCommitRuns || time.Since(began) > searchTime {
			return runs, next, nil
		}
	}
}

func (s resultService) testAttempt(ctx context.Context, r *results.Report) *pb.TestAttempt {
	params, exact := r.Params()
	out := &pb.TestAttempt{
		Run: string(r.Run.ID), Step: r.Step.ID, Attempt: int32(r.Attempt.Number), Latest: r.Latest(),
		Tenant: string(r.Run.Tenant), Workflow: r.Run.Workflow.Name, Sha: r.Run.Source.SHA, Dirty: r.Run.Source.Dirty,
		Agent: hostOfAttempt(r.Attempt, s.api.runContext(ctx, s.api.cfg.Store.View())), Params: params, ParamsUncertain: !exact,
		FinishedAt: timestamppb.New(r.Attempt.FinishedAt), TextHidden: s.api.cfg.Caller(ctx).hidesReport(r),
	}
	if r.Def.Variant != nil {
		out.Matrix = r.Def.Variant.Matrix
	}
	return out
}

// testList counts, filters and orders the tests of a response.
type testList struct {
	req   *pb.ListTestsRequest
	res   *pb.ListTestsResponse
	flaky func(*results.Report, *testreport.Test) bool
	name  string

	reports                  []*results.Report
	failed, unstable, others []listedTest
}

type listedTest struct {
	report *results.Report
	test   *testreport.Test
}

// count sets the totals of the added reports.
func (l *testList) count(shares []shardplan.Share) {
	render := func(t testcount.Totals) *pb.TestTotals {
		return &pb.TestTotals{Passed: t.Passed, Failed: t.Failed, Skipped: t.Skipped, Flaky: t.Flaky, Missing: t.Missing}
	}
	latest, all := testcount.Of(l.reports, l.flaky, shares)
	l.res.LatestTotals = render(latest)
	l.res.Totals = render(all)
}

// add includes a report in the totals, and lists its tests unless they are hidden.
func (l *testList) add(r *results.Report, hidden bool) {
	l.reports = append(l.reports, r)
	if hidden {
		return
	}
	want := l.req.GetResult()
	for i := range r.Tests {
		t, group := &r.Tests[i], &l.others
		flaky := l.flaky(r, t)
		if flaky {
			group = &l.unstable
		}
		if t.Result == testreport.Failed {
			group = &l.failed
		}
		if (want == "" || want == t.Result || want == resultFlaky && flaky) && (l.name == "" || strings.Contains(strings.ToLower(t.Suite+" "+t.Name), l.name)) {
			*group = append(*group, listedTest{r, t})
		}
	}
}

func (l *testList) finish(ctx context.Context, limit int) {
	all, size := slices.Concat(l.failed, l.unstable, l.others), 0
	stub := func(item listedTest) proto.Message {
		r, t := item.report, item.test
		return &pb.TestResult{Run: string(r.Run.ID), Step: r.Step.ID, Attempt: int32(r.Attempt.Number), Suite: t.Suite, Name: t.Name}
	}
	for _, item := range paging.Select(ctx, all, limit, stub) {
		r, t := item.report, item.test
		row := &pb.TestResult{
			Suite: t.Suite, Name: t.Name, Result: t.Result, Flaky: l.flaky(r, t), Seconds: t.Seconds, File: t.File, Line: int32(t.Line),
			Run: string(r.Run.ID), Step: r.Step.ID, Attempt: int32(r.Attempt.Number), Message: t.Message, Details: t.Details,
		}
		if size += proto.Size(row); size > maxResultBytes {
			break
		}
		l.res.Tests = append(l.res.Tests, row)
	}
	if !paging.Paged(ctx) {
		l.res.Omitted = int32(len(all) - len(l.res.GetTests()))
	}
}

// reportProblems returns the problems of an attempt's test reports, or of its other reports.
func reportProblems(r *results.Report, tests bool) (list []*pb.ReportProblem) {
	for _, p := range r.Problems {
		if (p.Format == ci.ReportJUnit) == tests {
			list = append(list, reportProblem(r, p.String()))
		}
	}
	return list
}

func reportProblem(r *results.Report, message string) *pb.ReportProblem {
	return &pb.ReportProblem{Run: string(r.Run.ID), Step: r.Step.ID, Attempt: int32(r.Attempt.Number), Message: message}
}

// ListAnnotations lists the annotations of a run.
func (s resultService) ListAnnotations(ctx context.Context, req *pb.ListAnnotationsRequest) (*pb.ListAnnotationsResponse, error) {
	limit, err := bounded(req.GetLimit(), defaultResults, maxResults)
	if err != nil {
		return nil, err
	}
	run, err := s.findResultsRun(ctx, req.GetRun(), req.GetStep())
	if err != nil {
		return nil, err
	}
	reports, err := s.api.cfg.Results.Read(ctx, []*ci.Run{run})
	if err != nil {
		return nil, err
	}
	type listed struct {
		report *results.Report
		*results.Annotation
	}
	var all []listed
	res := &pb.ListAnnotationsResponse{}
	for _, r := range reports {
		if !r.Latest() || !inStep(r.Def, req.GetStep()) {
			continue
		}
		res.Problems = append(res.Problems, reportProblems(r, false)...)
		if len(r.Annotations) > 0 && s.api.cfg.Caller(ctx).hidesReport(r) {
			res.Problems = append(res.Problems, reportProblem(r, unmaskedReports+", so reading its annotations needs the role member"))
			continue
		}
		for i := range r.Annotations {
			all = append(all, listed{r, &r.Annotations[i]})
		}
	}
	slices.SortStableFunc(all, func(a, b listed) int { return cmp.Compare(a.Rank(), b.Rank()) })
	render := func(a listed) *pb.Annotation {
		return &pb.Annotation{
			Step: a.report.Step.ID, Attempt: int32(a.report.Attempt.Number), Format: string(a.Format), Level: a.Level,
			File: a.File, Line: int32(a.Line), Column: int32(a.Column), Rule: a.Rule, Message: a.Message,
		}
	}
	size := 0
	for _, a := range paging.Select(ctx, all, limit, func(a listed) proto.Message { return render(a) }) {
		row := render(a)
		if size += proto.Size(row); size > maxResultBytes {
			break
		}
		res.Annotations = append(res.Annotations, row)
	}
	if !paging.Paged(ctx) {
		res.Omitted = int32(len(all) - len(res.GetAnnotations()))
	}
	return res, nil
}
