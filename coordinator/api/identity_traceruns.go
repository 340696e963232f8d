package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testreport"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// namedFailures is how many failed steps or tests the summary of a trace event names.
const namedFailures = 3

func runEvent(r *ci.Run, at time.Time, action, summary string) *pb.TraceEvent {
	return &pb.TraceEvent{
		At: timestamppb.New(at), Kind: "run", Action: action, Tenant: string(r.Tenant), Sha: r.Source.SHA, Run: string(r.ID), Summary: summary,
	}
}

func runCreated(r *ci.Run) *pb.TraceEvent {
	summary := r.WorkflowLabel()
	if r.Source.Ref != "" {
		summary += " on " + r.Source.Ref
	}
	if r.Environment != "" {
		summary += " for " + r.Environment
	}
	if r.Source.Dirty {
		summary += " with local changes"
	}
	e := runEvent(r, r.CreatedAt, actionRunCreate, summary)
	e.Actor = r.CreatedBy.String()
	return e
}

func runFinished(r *ci.Run) *pb.TraceEvent {
	var failed []string
	for _, s := range r.Steps {
		if s.State == ci.StepFailed || s.State == ci.StepTimedOut {
			failed = append(failed, s.ID)
		}
	}
	e := runEvent(r, r.FinishedAt, "run.finish", fmt.Sprintf("%s %s%s", r.WorkflowLabel(), r.State, firstNames(failed)))
	e.Reason = string(r.Reason)
	return e
}

func firstNames(names []string) string {
	switch {
	case len(names) == 0:
		return ""
	case len(names) > namedFailures:
		names = append(names[:namedFailures:namedFailures], "...")
	}
	return " (" + strings.Join(names, ", ") + ")"
}

// testEvents returns an event for each finished attempt of a step that declares test reports.
func (a *API) testEvents(ctx context.Context, runs []*ci.Run) (events []*pb.TraceEvent, _ error) {
	reports, err := a.cfg.Results.Read(ctx, runs)
	if err != nil {
		return nil, err
	}
	flaky := results.Flakes(reports)
	for _, r := range reports {
		if !slices.ContainsFunc(r.Def.Artifacts, func(a ci.ArtifactSpec) bool { return a.Report() == ci.ReportJUnit }) {
			continue
		}
		list := testList{req: &pb.ListTestsRequest{Result: testreport.Failed}, res: &pb.ListTestsResponse{}, flaky: flaky}
		list.add(r, a.cfg.Caller(ctx).hidesReport(r))
		var failed []string
		for _, item := range list.failed {
			failed = append(failed, item.test.Name)
		}
		list.count(nil)
		n := list.res.GetTotals()
		e := runEvent(r.Run, r.Attempt.FinishedAt, "step.tests",
			fmt.Sprintf("%d passed, %d failed%s, %d skipped", n.GetPassed(), n.GetFailed(), firstNames(failed), n.GetSkipped()))
		e.Kind, e.Step, e.Tests = "tests", r.Step.ID, n
		if problems := reportProblems(r, true); len(problems) > 0 {
			e.Reason = problems[0].GetMessage()
		}
		events = append(events, e)
	}
	return events, nil
}
