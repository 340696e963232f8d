package api

import (
	"context"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/runs/shardplan"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// defaultAbsent is how many tests without a result a share names, unless the request asks for all.
const defaultAbsent = 100

// addPlans adds the shard plans of runs to a response, and returns their listed shares.
func (s resultService) addPlans(ctx context.Context, req *pb.ListTestsRequest, res *pb.ListTestsResponse, runs []*ci.Run, reports []*results.Report) ([]shardplan.Share, error) {
	list := planList{req: req, res: res, budget: testsplit.MaxBytes}
	wanted := func(def ci.Step) bool { return inStep(&def, req.GetStep()) }
	for _, r := range runs {
		plans, err := s.api.cfg.TestLists.CompareAll(ctx, r, wanted, reports)
		if err != nil {
			return nil, err
		}
		for _, c := range plans {
			list.add(r, c, c.MayHoldSecrets && s.api.cfg.Caller(ctx).roleIn(r.Tenant) == ci.RoleViewer)
		}
	}
	return list.shares, nil
}

// planList renders the plans of a response.
type planList struct {
	req    *pb.ListTestsRequest
	res    *pb.ListTestsResponse
	budget int // bytes that remain for names
	shares []shardplan.Share
}

func (l *planList) add(r *ci.Run, c *shardplan.Comparison, hidden bool) {
	variant := c.Shares[0].Def.Variant
	plan := &pb.ShardPlan{
		Run: string(r.ID), Step: variant.Group, Matrix: variant.Matrix, NamesHidden: hidden,
		TotalTests: int32(c.Split.Tests), TimedTests: int32(c.Split.Timed), Note: c.Split.Note,
	}
	for _, run := range c.Split.From {
		plan.HistoryRuns = append(plan.HistoryRuns, string(run))
	}
	for i, share := range c.Shares {
		if !inStep(share.Def, l.req.GetStep()) {
			continue
		}
		row := l.share(share, hidden)
		if i < len(c.Split.Millis) {
			row.ExpectedSeconds = float64(c.Split.Millis[i]) / 1000
		}
		l.shares = append(l.shares, share)
		plan.Shards = append(plan.Shards, row)
	}
	l.res.Plans = append(l.res.Plans, plan)
}

func (l *planList) share(s shardplan.Share, hidden bool) *pb.ShardShare {
	row := &pb.ShardShare{
		Step: s.Step.ID, Index: int32(s.Def.Variant.Shard), Outcome: s.Outcome, Message: s.Message,
		TestCount: int32(s.Count), ReportedSeconds: s.ReportedSeconds,
	}
	a := s.Step.Last()
	switch {
	case a == nil:
	case a.Reused != nil:
		row.StepSeconds = a.Reused.Duration.Seconds()
	case !a.StartedAt.IsZero():
		row.StepSeconds = max(0, a.FinishedAt.Sub(a.StartedAt).Seconds())
	}
	limit := defaultAbsent
	switch {
	case hidden:
		limit = 0
	case l.req.GetShares() || l.req.GetResult() == shardplan.Missing:
		limit = s.Count
	}
	if s.Outcome == shardplan.Missing {
		row.MissingCount = int32(len(s.Absent))
		row.Missing = l.names(s.Absent, limit)
	} else {
		row.UnconfirmedCount = int32(len(s.Absent))
		row.Unconfirmed = l.names(s.Absent, limit)
	}
	if l.req.GetShares() {
		row.Tests = l.names(s.Tests, limit)
	}
	return row
}

// names returns the first names that pass the request's filter and fit in the response.
func (l *planList) names(all []string, limit int) (listed []string) {
	filter := strings.ToLower(l.req.GetName())
	for _, name := range all {
		if len(listed) == limit || len(name) > l.budget {
			break
		}
		if strings.Contains(strings.ToLower(name), filter) {
			l.budget -= len(name)
			listed = append(listed, name)
		}
	}
	return listed
}
