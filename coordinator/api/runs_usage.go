package api

import (
	"cmp"
	"context"

	"github.com/slipway-ci/slipway/coordinator/runs/usage"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const defaultUsageRows, maxUsageRows = 100, 10_000

// usageService serves UsageService.
type usageService struct{ a *API }

type usageRequest interface {
	GetTenant() string
	GetSince() string
	GetUntil() string
	GetWorkflow() string
	GetLimit() int32
}

// query limits a request to the tenants that the caller can read.
func (s usageService) query(ctx context.Context, req usageRequest) (q usage.Query, limit int, err error) {
	q = usage.Query{Visible: s.a.cfg.Caller(ctx).sees, Since: req.GetSince(), Until: req.GetUntil(), Workflow: req.GetWorkflow()}
	if req.GetTenant() != "" {
		t, err := s.a.tenant(ctx, req.GetTenant())
		if err != nil {
			return q, 0, err
		}
		q.Visible = func(name ci.TenantID) bool { return name == t.ID }
	}
	limit, err = bounded(req.GetLimit(), defaultUsageRows, maxUsageRows)
	return q, limit, err
}

// GetUsage adds up the attempts that ended in a period.
func (s usageService) GetUsage(ctx context.Context, req *pb.GetUsageRequest) (*pb.GetUsageResponse, error) {
	q, limit, err := s.query(ctx, req)
	if err != nil {
		return nil, err
	}
	report, err := s.a.cfg.Usage.Usage(ctx, q, cmp.Or(req.GetBy(), usage.ByWorkflow))
	if err != nil {
		return nil, err
	}
	limit = min(limit, len(report.Rows))
	res := &pb.GetUsageResponse{Total: usageFigures(&report.Total), Omitted: int32(len(report.Rows) - limit), Warnings: report.Warnings}
	res.Until = report.Dates[len(report.Dates)-1]
	for _, row := range report.Rows[:limit] {
		k := row.Key
		res.Rows = append(res.Rows, &pb.UsageRow{
			Tenant: string(k.Tenant), Repo: k.Repo, Workflow: k.Workflow, Step: k.Step, Agent: k.Agent, Figures: usageFigures(row),
		})
	}
	for i, date := range report.Dates {
		res.Days = append(res.Days, &pb.UsageDay{Date: date, Figures: usageFigures(&report.Days[i])})
	}
	return res, nil
}

func usageFigures(r *usage.Row) *pb.UsageFigures {
	m := &pb.UsageFigures{
		Attempts: int32(r.Attempts), Passed: int32(r.Passed), Failed: int32(r.Failed), Reused: int32(r.Reused), SlotSeconds: r.Slot,
		WaitSeconds: r.Wait, WaitP50Seconds: r.Waits.Median(), WaitP95Seconds: r.Waits.Percentile(95),
		DurationSeconds: r.Duration, DurationP50Seconds: r.Durations.Median(), DurationP95Seconds: r.Durations.Percentile(95),
		ReuseSavedSeconds: r.ReuseSaved, CacheSavedSeconds: r.CacheSaved, MemoryMeasured: int32(r.Measured),
	}
	if r.Passed+r.Failed > 0 {
		m.FailureRate = new(float64(r.Failed) / float64(r.Passed+r.Failed))
	}
	if r.Measured > 0 {
		m.MemoryReservedGibHours = &r.Reserved
		m.MemoryUnusedGibHours = &r.Unused
	}
	if r.Peak > 0 {
		m.MemoryPeakBytes = new(float64(r.Peak))
	}
	return m
}

// RankFlakyTests ranks tests by the number of runs in which they flaked.
func (s usageService) RankFlakyTests(ctx context.Context, req *pb.RankFlakyTestsRequest) (*pb.RankFlakyTestsResponse, error) {
	q, limit, err := s.query(ctx, req)
	if err != nil {
		return nil, err
	}
	tests, warnings, err := s.a.cfg.Usage.Flaky(ctx, q, req.GetName(), s.a.cfg.Caller(ctx).hidesUnmasked)
	if err != nil {
		return nil, err
	}
	limit = min(limit, len(tests))
	res := &pb.RankFlakyTestsResponse{Omitted: int32(len(tests) - limit), Warnings: warnings}
	for _, t := range tests[:limit] {
		res.Tests = append(res.Tests, &pb.FlakyTest{
			Tenant: string(t.Key.Tenant), Repo: t.Key.Repo, Workflow: t.Key.Workflow, Step: t.Key.Step, Suite: t.Suite, Name: t.Name,
			FlakyRuns: int32(t.FlakyRuns), Runs: int32(t.Runs), LastRun: string(t.LastRun),
		})
	}
	return res, nil
}

// RebuildUsage starts a rebuild once the request is in the audit log.
func (s usageService) RebuildUsage(ctx context.Context, _ *pb.RebuildUsageRequest) (*pb.RebuildUsageResponse, error) {
	err := s.a.propose(ctx, "", &state.RecordAccess{Action: "usage.rebuild"})
	if err != nil {
		return nil, err
	}
	return &pb.RebuildUsageResponse{Rebuild: usageRebuild(s.a.cfg.Usage.StartRebuild())}, nil
}

// GetUsageRebuild returns the progress of this leader's latest rebuild.
func (s usageService) GetUsageRebuild(context.Context, *pb.GetUsageRebuildRequest) (*pb.GetUsageRebuildResponse, error) {
	return &pb.GetUsageRebuildResponse{Rebuild: usageRebuild(s.a.cfg.Usage.LastRebuild())}, nil
}

func usageRebuild(r usage.Rebuild) *pb.UsageRebuild {
	if r.ID == "" {
		return nil
	}
	return &pb.UsageRebuild{
		Id: r.ID, Tenants: int32(r.Tenants), TenantsDone: int32(r.TenantsDone), Runs: int32(r.Runs), Done: r.Done, Error: r.Error, Warnings: r.Warnings,
	}
}
